"""Runs and interrupts corosyncctl's commands on an operated cluster, and watches quorum meanwhile."""

import json
import signal

QUORUM_WATCH = """import libquorum, select, sys
with libquorum.Quorum() as quorum:
    quorum.trackstart(libquorum.Track.CHANGES)
    lost = 0
    while not select.select([sys.stdin], [], [], 0.1)[0]:
        lost += sum(getattr(event, "quorate", True) is False for event in quorum.events(timeout=0))
print(lost)
"""


def run(cluster, line, number=1, status=0):
    found, text = cluster.ctl(number, line)
    print(f"node{number}# corosyncctl {line}\n{text}")
    assert found == status
    return text


def kill_after(cluster, line, step):
    """Run a command on node1, and kill it as soon as one node has finished this step."""
    command = cluster[1].popen(*cluster.command(line))
    seen = next((each for each in command.stdout if each.startswith(step)), None)
    command.send_signal(signal.SIGKILL)
    command.wait()
    assert seen, f"{line} ended before the step {step}"


def finish(client):
    client.stdin.write("\n")
    client.stdin.flush()
    return json.loads(client.stdout.read())
