"""The ssh layer, against a stand-in for ssh that runs the command on this host."""

import os
import shutil
import subprocess
import sys

import pytest

from corosyncctl import ssh
from corosyncctl.ssh import Reply, Ssh, TargetHost

HOST = TargetHost("-V", 1, "192.0.2.1")


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Returns a function that puts a shell script on the PATH. The one for ssh sees ``$host``, ``$line`` and ``$options``."""
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")

    def write(name, script):
        parse = 'options=$*; while [ "$1" != -- ]; do shift; done; host=$2; line=$3\n' * (name == "ssh")
        (tmp_path / name).write_text(f"#!/bin/sh\n{parse}{script}\n")
        (tmp_path / name).chmod(0o755)

    write("id", "echo 0")
    write("ssh", 'sh -c "$line"')
    return write


def run(*words, stdin=b"", timeout=None):
    return Ssh().run({HOST: words}, stdin, timeout)[HOST]


@pytest.mark.extensive
@pytest.mark.parametrize(
    "login",
    [
        'printf hello; sh -c "$line"',
        'printf "{}\\n\\377"; sh -c "$line"; printf "{} bye"; echo bye >&2',
        'printf warning >&2; sh -xc "$line"; exit 1',
        'sleep 600 & sh -c "$line"; wait',
    ],
)
def test_login_chatter_is_not_part_of_a_reply(install, login):
    install("ssh", login)
    assert run("cat", stdin=b"it's\n$HOME") == Reply("it's\n$HOME", "")
    assert run("sh", "-c", "echo out; echo why >&2; exit 2") == Reply("out", "why")


@pytest.mark.parametrize("accepted", ['"$host" = 192.0.2.1', '-z "${options##*HostName=192.0.2.1 -- -V*}"'])
def test_a_name_that_does_not_resolve_falls_back_to_the_address(install, accepted):
    install("ssh", f'[ {accepted} ] && exec sh -c "$line"; echo "ssh: Could not resolve hostname $host" >&2; exit 255')
    assert run("echo", "a b") == Reply("a b", "")


@pytest.mark.parametrize(
    ("said", "remedy", "unreachable"),
    [
        ("Host key verification failed.", "run 'ssh 192.0.2.1' once", False),
        ("REMOTE HOST IDENTIFICATION HAS CHANGED\nHost key verification failed.", "ssh-keygen -R 192.0.2.1", False),
        ("root@192.0.2.1: Permission denied (publickey).", "ssh-copy-id 192.0.2.1", False),
        ("ssh: connect to host 192.0.2.1 port 22: No route to host", "No route to host; check that the host is up", True),
    ],
)
def test_a_failed_login_says_what_to_do(install, said, remedy, unreachable):
    install("ssh", f'[ "$host" = -V ] && echo "Could not resolve hostname" >&2 || echo "{said}" >&2; exit 255')
    reply = run("true")
    assert remedy in reply.error
    assert reply.unreachable is unreachable


def test_a_session_is_opened_only_where_a_login_has_worked(install):
    install("ssh", '[ "$host" = 192.0.2.1 ] && exec sh -c "$line"; cat; echo "Could not resolve hostname" >&2; exit 255')
    session = Ssh().open({HOST: ["sh", "-c", "echo ready; cat"]}, b"ready", 10)[HOST]
    assert session.close(10)[0] == 0


def test_a_missing_or_old_program_is_named(install):
    assert run("no-such-program").error.startswith("no-such-program is not installed there")
    install("corosyncctl", "echo \"corosyncctl: error: argument COMMAND: invalid choice: 'agent'\" >&2; exit 2")
    assert run("corosyncctl", "agent").error == "corosyncctl is too old there; upgrade it"


def test_another_login_than_root_uses_sudo(install):
    install("id", "echo 1000")
    install("sudo", 'echo "sudo: unable to resolve host" >&2; shift 2; ROLE=root exec "$@"')
    assert run("sh", "-c", "echo $ROLE; cat", stdin=b"request") == Reply("root\nrequest", "")


def test_without_passwordless_sudo_the_login_has_its_own_rights(install):
    install("id", "echo 1000")
    install("sudo", 'echo "sudo: a password is required" >&2; exit 1')
    assert run("cat", stdin=b"request") == Reply("request", "")
    assert "give the login passwordless sudo" in run("false").error


@pytest.mark.extensive
def test_ssh_exiting_before_it_reads_the_request_does_not_raise_sigpipe(install):
    install("ssh", 'echo "Connection reset by peer" >&2; exit 255')
    program = (
        "import signal; from corosyncctl.ssh import *; signal.signal(signal.SIGPIPE, signal.SIG_DFL);"
        "print(Ssh().run({TargetHost('a'): ['cat']}, bytes(1 << 20)))"
    )
    assert "reset by peer" in subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout


def test_a_stalled_command_is_killed_at_the_deadline(install):
    assert run("sleep", "600", timeout=0.1).error.startswith("no reply within 0.1 s")


@pytest.mark.skipif(not shutil.which("ssh"), reason="needs OpenSSH's client")
def test_interactive_settings_are_overridden_and_the_others_kept(tmp_path):
    (tmp_path / "config").write_text(
        "Host a\nUser admin\nPort 2222\nProxyJump b\nRemoteCommand tmux\nRequestTTY force\nPermitLocalCommand yes\n"
        "LocalForward 8080 localhost:80\nControlMaster auto\nSessionType none\n"
    )
    options = [word for option in ssh.OPTIONS for word in ("-o", option)]
    lines = subprocess.check_output(["ssh", "-G", "-F", tmp_path / "config", *options, "a", "true"], text=True).splitlines()
    assert {"user admin", "port 2222", "proxyjump b", "requesttty false", "permitlocalcommand no"} <= set(lines)
    assert not [line for line in lines if line.startswith(("remotecommand", "localforward", "sessiontype none"))]


@pytest.mark.parametrize("said", ["Permission denied (publickey).", "Connection timed out"])
def test_a_host_that_has_failed_is_asked_only_once(install, tmp_path, said):
    install("ssh", f'case $options in -G*) exec echo user root;; esac; echo >>{tmp_path}/logins; echo "{said}" >&2; exit 255')
    client = Ssh()
    assert client.run({HOST: ["true"]}) == client.run({HOST: ["true"]}) == client.open({HOST: ["cat"]}, b"ready", 10)
    assert (tmp_path / "logins").read_text() == "\n"


def test_other_credentials_for_the_address_are_tried_after_a_refusal(install):
    login = '[ "$host" = 192.0.2.1 ] && exec sh -c "$line"; echo "Permission denied (publickey)." >&2; exit 255'
    install("ssh", f'case $options in -G*) exec echo "identityfile $host";; esac; {login}')
    assert run("echo", "in") == Reply("in", "")


def test_a_host_that_has_replied_is_asked_again_after_an_outage(install):
    client = Ssh()
    for is_up in (True, False, True):
        install("ssh", 'sh -c "$line"' if is_up else 'echo "Connection refused" >&2; exit 255')
        assert client.run({HOST: ["true"]})[HOST].unreachable is not is_up


@pytest.mark.extensive
@pytest.mark.parametrize(("address", "logins"), [("127.0.0.1", 1), ("127.0.0.2", 2)])
def test_a_refused_login_is_tried_once_on_each_network(install, tmp_path, address, logins):
    refuse = f'echo >>{tmp_path}/logins; echo "Permission denied (publickey)." >&2; exit 255'
    install("ssh", f"case $options in -G*) exec {shutil.which('ssh', path=os.defpath)} -F none $options;; esac; {refuse}")
    Ssh().run({TargetHost("127.1", 1, address): ["true"]})
    assert (tmp_path / "logins").read_text() == "\n" * logins
