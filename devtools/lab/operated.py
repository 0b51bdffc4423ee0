"""A lab set up like a production cluster: commands on the PATH, default file locations, and ssh between the nodes."""

import os
import shlex
import shutil
import signal
import sys
from contextlib import contextmanager, suppress
from pathlib import Path

from corosynclab import Lab, wait_until
from corosynclab.processes import remove_shared_files
from devtools.json_outputs.shapes import checked

PROGRAMS = Path(sys.executable).parent
TIMERS = {"token": 2000, "token_coefficient": 0}
DEVICE_PID = "/run/corosync-qdevice/corosync-qdevice.pid"
SERVER_PID = "/run/corosync-qnetd/corosync-qnetd.pid"
DAEMON_PID = "/run/corosync.pid"


class Operated:
    """Runs corosyncctl on the nodes of a lab in namespaces."""

    def __init__(self, lab):
        self.lab = lab
        self.programs = lab.folder / "bin"
        self.programs.mkdir()
        self.path = f"{self.programs}:{PROGRAMS}:{os.environ['PATH']}"

    def __getitem__(self, number):
        return self.lab[number]

    def install(self, name, script):
        (self.programs / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.programs / name).chmod(0o755)

    def command(self, line):
        return "env", f"PATH={self.path}", "corosyncctl", *shlex.split(line)

    def ctl(self, number, line):
        """Return the exit status and both output streams."""
        done = self[number].run(*self.command(line), check=False, timeout=150)
        assert "Traceback" not in done.stderr, done.stderr
        return done.returncode, done.stdout + done.stderr

    def json(self, number, line):
        return checked(line, self[number].run(*self.command(f"{line} --json"), check=False, timeout=150).stdout)

    def stand_in_for_ssh(self):
        """Install an ssh that enters the named node, unless the node's folder has a file ``off``."""
        cases = ""
        for node in self.lab:
            shell = shlex.join(self.lab.network.enter(node.number, ["sh", "-c"], Path("/")))
            cases += f'node{node.number} | node{node.number}-*) test -e {node.folder}/off || exec {shell} "$3";;\n'
        self.install(
            "ssh", f'while [ "$1" != -- ]; do shift; done\ncase $2 in\n{cases}esac\necho "No route to host" >&2; exit 255'
        )

    def start_sshd(self):
        """Run OpenSSH's server on every node, and give the client a configuration with the lab's keys and names."""
        assert shutil.which("sshd"), "this test needs the packages openssh-server and openssh-client"
        folder = self.lab.folder
        for key in ("host", "user"):
            self[1].run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / key)
        (folder / "known").write_text(f"* {(folder / 'host.pub').read_text()}")
        (folder / "sshd_config").write_text(
            f"HostKey {folder}/host\nAuthorizedKeysFile {folder}/user.pub\nStrictModes no\nUsePAM yes\nPidFile none\n"
            f"PasswordAuthentication no\nSetEnv PATH={self.path} HOME={folder}\n"
        )
        hosts = "".join(f"Host node{node.number}\n  HostName {node.address}\n" for node in self.lab)
        (folder / "ssh_config").write_text(f"IdentityFile {folder}/user\nUserKnownHostsFile {folder}/known\n{hosts}")
        self.install("ssh", f'exec {shutil.which("ssh")} -F {folder}/ssh_config "$@"')
        for node in self.lab:
            node.run("mkdir", "-p", "/run/sshd")
            node.popen(shutil.which("sshd"), "-D", "-E", node.folder / "sshd.log", "-f", folder / "sshd_config")
        for node in self.lab:
            login = (self.programs / "ssh", "-o", "BatchMode=yes", f"node{node.number}", "true")
            wait_until(lambda login=login: self[1].run(*login, check=False).returncode == 0, "a login over ssh")


@contextmanager
def operated(nodes=3, spare=0, links=2, upstream=(), totem=None, **sections):
    """Yield a lab that is configured but not started. ``spare`` further hosts are not in the nodelist."""
    with Lab(nodes + spare, namespaces=True, links=links, upstream=upstream, totem=TIMERS | (totem or {}), **sections) as lab:
        del lab.nodelist[nodes:]
        for node in lab:
            lab.configure(node)
            # Tests edit the services' options there, and must not edit this host's.
            node.run("sh", "-ec", "cp -a /etc/default /run/default; mount --bind /run/default /etc/default")
            # Commands set a joining host's CIB aside, and must not find this host's.
            node.run("sh", "-ec", "test ! -d /var/lib/pacemaker/cib || mount -t tmpfs tmpfs /var/lib/pacemaker/cib")
            # They also replace and delete Pacemaker's key.
            node.run("sh", "-ec", "test ! -d /etc/pacemaker || mount -t tmpfs -o mode=755 tmpfs /etc/pacemaker")
            # This host's cloud provider must not choose the timers of setup.
            node.run("sh", "-ec", "test ! -d /sys/class/dmi || mount -t tmpfs tmpfs /sys/class/dmi")
            # With pcs or crmsh on this host, setup would write corosync.conf instead of YAML.
            for program in filter(None, map(shutil.which, ("pcs", "crm"))):
                node.run("mount", "--bind", "/dev/null", program)
        yield Operated(lab)


@contextmanager
def unconfigured_hosts(links):
    """Yield four installed hosts with sshd and no configuration."""
    with operated(4, links=links) as cluster:
        for node in cluster.lab:
            node.file.unlink()
            node.key_file.unlink()
        cluster.start_sshd()
        try:
            yield cluster
        finally:
            for node in cluster.lab:
                for file in (DEVICE_PID, SERVER_PID, DAEMON_PID):
                    end(node, file)


def pid_in(node, file):
    pid = node.run("cat", file, check=False).stdout.strip()
    return int(pid) if pid and is_alive(int(pid)) else None


def is_alive(pid):
    with suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    return False


def end(node, file, number=signal.SIGTERM):
    """End a daemon that a command has started, and that the lab therefore does not know."""
    if pid := pid_in(node, file):
        with suppress(ProcessLookupError):
            os.kill(pid, number)
        wait_until(lambda: not is_alive(pid), f"the process of {file} to exit")
        remove_shared_files(pid)
