"""One cluster under random commands. A step is: a fault, the commands, their reruns, the repair, and the checks."""

import re
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from random import Random

from corosyncctl.tool import UNREACHABLE
from corosynclab import wait_until
from devtools.campaigns.changes import files
from devtools.campaigns.changes.commands import HOSTS, LINKS, SERVER, Chooser, first_configuration
from devtools.campaigns.changes.observer import Observer
from devtools.lab.operated import DAEMON_PID, DEVICE_PID, PROGRAMS, SERVER_PID, end, operated, pid_in

COMMAND_SECONDS = 300
FAULTS = ("daemon down", "host down", "ring cut", "network cut")
KILL_POINTS = ("inspect", "validate", "validate|prepare|stop|1 ", "stop|cib|write|2 ", "write|3 ", "reload|3 ", "verify|start|4 ")
"""Patterns for the line of output after which a command is killed, with a random delay."""


def run(seed, steps, say):
    """Yield the outcome of each step. Raises AssertionError or LabError at the first violation."""
    with operated(SERVER, links=LINKS) as cluster, Observer([cluster[host] for host in HOSTS]) as observer:
        try:
            lab = Run(cluster, observer, say)
            lab.start(seed)
            for step in range(1, steps + 1):
                say(f"== step {step}")
                yield lab.step(Random(f"{seed}/{step}"))
        except Exception:
            say("\n".join([*observer.violations, str(observer.views()), *(cluster[host].log(25) for host in HOSTS)]))
            raise
        finally:
            observer.protect(())
            for node in cluster.lab:
                for file in (DEVICE_PID, SERVER_PID, DAEMON_PID):
                    end(node, file, signal.SIGKILL)


class Run:
    def __init__(self, cluster, observer, say):
        self.cluster = cluster
        self.observer = observer
        self.say = say
        self.addresses = cluster.lab.network.addresses
        self.members = []
        self.leavers = set()

    def start(self, seed):
        random = Random(seed)
        sections = first_configuration(random, seed, self.addresses)
        self.members = files.numbers(sections)
        self.observer.two_node = sections["quorum"].get("two_node") == "1"
        name = ("corosync.yaml", "corosync.conf")[seed % 2]
        self.say(f"{name} on {self.members}, with {sections['quorum']}")
        for node in self.cluster.lab:
            node.file.unlink()
            if node.number in self.members:
                files.write(node.file.with_name(name), sections)
            else:
                node.key_file.unlink()
        self.cluster.start_sshd()
        with (self.cluster.lab.folder / "ssh_config").open("a") as file:
            file.write("Host *\nKexAlgorithms curve25519-sha256\n")  # The default costs several times the CPU.
        self.start_members()

    def step(self, random):
        size = len(self.members)
        # A small cluster with a fault refuses nearly everything.
        fault = random.choice(FAULTS) if random.random() < 0.2 * (size - 1) else "none"
        count = random.choice((1, random.randrange(1, size))) if "cut" in fault else int(fault != "none")
        absent = random.sample(self.members, count)
        present = [host for host in self.members if host not in absent]
        hosts = [random.choice(present)]
        if random.random() < 0.25:
            hosts.append(random.choice(self.members if "cut" in fault else present))
        commands = Chooser(random, self.sections(hosts[0]), self.addresses, absent).choose(hosts)
        kills = [random_kill(random) if random.random() < 0.5 else None for _ in commands]
        skips = [""] * len(commands)
        if fault in ("host down", "network cut") and random.random() < 0.85:
            skips = [skip_options(each, present if each.host in absent else absent) for each in commands]
        before = {host: self.content(host) for host in self.members}
        self.say(f"members {self.members}; fault: {fault} {absent}")
        self.inject(fault, present, absent)

        self.leavers = {each.leaver for each in commands}
        self.observer.protect(set(self.members) - self.leavers)
        self.observer.two_node |= any("--two-node" in each.line for each in commands)
        with self.edited(commands[0], random):
            untouched = self.stored()
            with ThreadPoolExecutor() as pool:
                list(pool.map(self.execute, commands, skips, kills))
            interrupted = self.rerun(commands, skips, untouched)
        self.check_observations()

        self.observer.protect(())
        self.repair(commands, skips, absent)
        self.check_files(commands, before)
        self.check_observations()
        return [
            (" ".join(each.line.split()[:2]), "refused" if each.status else "rerun" if each in interrupted else "done")
            for each in commands
        ]

    # Commands

    @contextmanager
    def edited(self, command, random):
        """Apply the command's manual edit, and revert it if the command is refused."""
        path = files.path_of(self.cluster[command.host])
        text = path.read_text()
        if command.edit:
            files.write(path, command.edit, files.comments(path) | {f"# Note {random.randrange(10**6)}."})
            self.observer.two_node |= command.edit["quorum"].get("two_node") == "1"
        yield
        if command.edit and command.status:
            path.write_text(text)

    def execute(self, command, skip="", kill=None):
        process = self.cluster[command.host].popen(*self.cluster.command(command.line + skip))
        limit = threading.Timer(COMMAND_SECONDS, process.kill)
        limit.start()
        command.output, killed = "", False
        try:
            for line in process.stdout:
                command.output += line
                if kill and not killed and re.match(kill[0], line):
                    time.sleep(kill[1])
                    process.send_signal(kill[2])
                    command.output += f"[{kill[2].name}]\n"
                    killed = True
            command.status = process.wait()
        finally:
            limit.cancel()
        self.say(f"node{command.host}# corosyncctl {command.line}{skip}\n{command.output}[exit status {command.status}]")
        assert "Traceback" not in command.output, "a command has crashed"
        # The other command may have stopped this host's daemon, for which the status is 3.
        has_left = command.host in self.leavers and command.status == UNREACHABLE and "no cluster daemon" in command.output
        assert killed or has_left or command.status in (0, 1), "a command has hung, or its arguments were rejected"
        if killed and command.status:
            command.status = -kill[2]

    def rerun(self, commands, skips, untouched):
        """Repeat the interrupted commands, and return them. One that has begun a change must finish it."""
        pending = [pair for pair in zip(commands, skips, strict=True) if pair[0].status < 0 or "incomplete" in pair[0].output]
        for command, skip in pending:
            self.execute(command, skip)
        for command, skip in pending[:-1]:
            if command.status:  # The other command's unfinished change blocked it.
                self.execute(command, skip)
        assert not any(each.status and "incomplete" in each.output for each in commands), "a rerun did not finish the change"
        if all(each.status for each in commands):
            assert self.stored() == untouched, "files have changed, but no command or rerun has succeeded"
        return [command for command, _ in pending]

    # Faults

    def inject(self, fault, present, absent):
        if "down" in fault:
            for file in (DEVICE_PID, DAEMON_PID):
                end(self.cluster[absent[0]], file, signal.SIGKILL)
            wait_until(lambda: absent[0] not in self.observer.views(), "the observer to notice the killed daemon")
        if fault not in ("none", "daemon down"):
            self.cluster.lab.separate(present, absent, "meta l4proto udp drop")
        if fault in ("host down", "network cut"):  # ssh fails immediately, to save time.
            self.cluster.lab.separate(present, absent, "tcp dport 22 reject with tcp reset")
        self.wait_rings([present, absent] if "cut" in fault else [present])

    def repair(self, commands, skips, absent):
        """End the fault, and do what the manual and the commands' output ask for."""
        succeeded = [(each, skip) for each, skip in zip(commands, skips, strict=True) if each.status == 0]
        leavers = {each.leaver for each, _ in succeeded}
        source = next(host for host in [*(each.host for each, _ in succeeded), *self.members] if host not in leavers)
        former, self.members = self.members, files.numbers(self.sections(source))
        for host in set(HOSTS) - set(self.members):
            for file in (DEVICE_PID, DAEMON_PID):
                end(self.cluster[host], file, signal.SIGKILL)
            if path := files.path_of(self.cluster[host]):
                path.unlink()
            self.cluster[host].key_file.unlink(missing_ok=True)
        for host in former if absent else ():
            self.cluster[host].faults.clear()
        for command, _ in succeeded:
            for host in re.findall(r"node(\d) is not a member. It has the new key", command.output):
                if pid_in(self.cluster[int(host)], DAEMON_PID):
                    self.require(int(host), "reload")
        skipping = [each for each, skip in succeeded if skip]
        if skipping:
            self.require(source, "config sync")
        self.start_members()
        for command in skipping:
            if command.line.startswith("device"):
                self.require(source, command.line)

    def require(self, host, line):
        status, output = self.cluster.ctl(host, line)
        self.say(f"node{host}# corosyncctl {line}\n{output}")
        assert status == 0, f"{line} failed after the fault had ended"

    def start_members(self):
        def joined():
            nodes = [self.cluster[host] for host in self.members]
            # A node also exits when it joins with an old config_version.
            for starter in [node.popen(PROGRAMS / "corosyncd") for node in nodes if not pid_in(node, DAEMON_PID)]:
                starter.wait(COMMAND_SECONDS)
            for node in nodes:
                certified = (node.folder / "etc/qdevice/net/nssdb").exists()
                if certified and "device" in self.sections(node.number)["quorum"] and not pid_in(node, DEVICE_PID):
                    node.run("corosync-qdevice", check=False)
            views = self.observer.views()
            return self.are_rings([self.members]) and all(views[host].quorate for host in self.members if host in views)

        wait_until(lambda: joined() or time.sleep(0.5), f"{self.members} to form a quorate ring")

    def are_rings(self, groups):
        views = self.observer.views()
        return all(host in views and len(views[host].members) == len(group) for group in groups for host in group)

    def wait_rings(self, groups):
        wait_until(lambda: self.are_rings(groups), f"the rings {groups}")

    # Checks

    def sections(self, host):
        return files.read(files.path_of(self.cluster[host]))

    def content(self, host):
        """Return a host's settings, including its key, and its comments."""
        node = self.cluster[host]
        return files.flat(self.sections(host)) | {"key": node.key_file.read_bytes()}, files.comments(files.path_of(node))

    def stored(self):
        return {host: self.content(host) for host in HOSTS if files.path_of(self.cluster[host])}

    def check_observations(self):
        assert not self.observer.violations, self.observer.violations[0]

    def check_files(self, commands, before):
        succeeded = [each for each in commands if each.status == 0]
        allowed = "|".join(["totem.config_version", *(each.may_change for each in succeeded)])
        if len(commands) > 1 and any(each.may_change == "key" for each in commands):
            allowed += "|key"  # An interrupted rotation may have installed it before the other command removed its node.
        first, _ = self.content(self.members[0])
        for host in self.members:
            settings, comments = self.content(host)
            assert settings == first, (
                f"node{host} differs from node{self.members[0]} in {dict(settings.items() ^ first.items()).keys()}"
            )
            old_settings, old_comments = before.get(host, ({}, set()))
            assert old_comments <= comments, f"node{host} has lost {old_comments - comments}"
            lost = [key for key, value in old_settings.items() if settings.get(key) != value and not re.fullmatch(allowed, key)]
            assert not lost, f"node{host} has lost {lost}"
            in_force = self.cluster[host].run("corosync-cmapctl", "nodelist.node").stdout
            addresses = {value for key, value in settings.items() if key.endswith("_addr")}
            assert set(re.findall(r"_addr \(str\) = (\S+)", in_force)) == addresses, f"node{host} runs with another nodelist"
        for command in succeeded:
            assert command.is_done(first), f"{command.line} has succeeded without its result"
            assert command.may_change != "key" or first["key"] != before[command.host][0]["key"], "the key was not rotated"
        is_on = first.get("quorum.two_node") == "1"
        assert self.observer.two_node or not is_on, "two_node was turned on without consent"
        self.observer.two_node = is_on


def random_kill(random):
    return random.choice(KILL_POINTS), random.uniform(0, 0.6), random.choice((signal.SIGKILL, signal.SIGKILL, signal.SIGTERM))


def skip_options(command, hosts):
    return "" if command.may_change == "key" else "".join(f" --skip node{host}" for host in hosts)
