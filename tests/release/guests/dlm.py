"""The order in which dlm_controld handles a failure. An unsafe order can panic a survivor, but seldom does."""

import contextlib

LOCKER = """
import fcntl, os, time
with open("/srv/locks", "w") as file:
    while os.path.exists("/run/locking"):
        for operation in (fcntl.LOCK_EX, fcntl.LOCK_UN):
            fcntl.lockf(file, operation)
            time.sleep(0.1)
"""


def is_safe(dump):
    """Return whether the shared lockspace was stopped before a node was removed from the kernel. Both must have happened."""
    before, removal, _ = dump.partition("del_configfs_node")
    return bool(removal) and "shared stop_kernel" in before


@contextlib.contextmanager
def checked_order(cluster, survivors):
    """Check each survivor's ``dlm_tool dump`` for the failover in the block."""
    last_lines = cluster.each("dlm_tool dump | grep -a '^[0-9]' | tail -n 1", survivors)
    yield
    for node, last, dump in zip(survivors, last_lines, cluster.each("dlm_tool dump", survivors), strict=True):
        since = dump[dump.rindex(last) + len(last) :]
        with (cluster.folder / f"{node}.dlm").open("a") as file:
            print(since, file=file)
        assert is_safe(since), f"{node}:{since}"


@contextlib.contextmanager
def second_file_system(cluster, node):
    """Take POSIX locks on a file system that only this node mounts. dlm_controld reads nothing while it retries one."""
    cluster.run(node, "mount -t gfs2 /dev/ubdc /srv; touch /run/locking")
    cluster.run(node, f"exec 3>/run/locker; flock 3; setsid --fork python3 -c '{LOCKER}' &>/dev/console")
    cluster.wait(lambda: cluster.run(node, "dlm_tool plocks second"), "a lock on the second file system")
    try:
        yield
    finally:
        unmounted = cluster.succeeds(node, "rm /run/locking; flock /run/locker umount /srv")
    assert unmounted, cluster.folder
