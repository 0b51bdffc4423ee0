"""A dead daemon is announced by its fork server or by the init system, and a live one never is."""

import os
import signal

import pytest

from coroipc.server.listener import listen
from corosynclab import Lab
from tests.cluster.steps import ctl

pytestmark = pytest.mark.extensive
EXITED = "node 2 reports that its daemon has exited"
TOTEM = {"token": 120_000}
"""No timer expires during a test."""
PINGS = {"linknumber": 0, "knet_ping_interval": 200, "knet_ping_timeout": 5000}


def start(lab):
    """Start the nodes with short ping intervals, on the lab's own port."""
    for node in lab:
        lab.configure(node, totem={"interface": [PINGS | {"mcastport": lab.network.port}]})
    lab.start()


@pytest.fixture
def pair():
    with Lab(2, totem=TOTEM | {"token_retransmit": 200}) as lab:
        start(lab)
        yield lab


def test_exit_notice_follows_engine_shutdown(pair):
    engine = pair[2].pid_of("quorum")
    os.kill(engine, signal.SIGSTOP)
    pair[2].signal(signal.SIGKILL)
    pair[1].wait_members([1], quorate=False)
    assert not os.path.exists(f"/proc/{engine}")
    pair[1].wait_logged(EXITED)
    pair[2].wait_end()


def test_announce_exit_needs_a_dead_daemon(pair):
    node = pair[2]
    node.signal(signal.SIGSTOP)
    refused = node.run(*node.command("--announce-exit"), check=False)
    assert (refused.returncode, "still running" in refused.stderr) == (1, True)
    os.kill(node.pid_of("fork server"), signal.SIGKILL)
    node.kill()
    assert list(pair[1].membership().members) == [1, 2]
    node.file.write_text(node.file.read_text().replace("aes256", "broken since the start"))
    node.run(*node.command("--announce-exit"))
    pair[1].wait_members([1], quorate=False)
    pair[1].wait_logged(EXITED)


def test_exit_notice_uses_current_key(pair):
    pair.write_key(os.urandom(256))
    assert ctl(pair[1], "reload")[0] == 0
    for node in pair:
        node.wait_logged("the ring now uses the new key")
    pair[2].signal(signal.SIGKILL)
    pair[1].wait_members([1], quorate=False)
    pair[2].wait_end()


@pytest.mark.parametrize(
    ("end", "fast_failover", "delays"),
    [("kill", "no", 1), pytest.param("stop", "no", 0, marks=pytest.mark.exhaustive), ("kill", "yes", 0)],
)
def test_links_are_delayed_after_unannounced_crash(end, fast_failover, delays):
    with Lab(2, totem=TOTEM | {"token": 3000, "fast_failover": fast_failover}) as lab:
        start(lab)
        lab[2].wait_logged("is up")
        getattr(lab[2], end)()
        earlier = lab[2].logged("is up")
        lab[2].start()
        lab[2].wait_logged("is up", earlier + 1)
        lab.wait_ring([1, 2])
        assert lab[2].logged("the links stay down for") == lab[2].logged("the links stay down for 0.4 s") == delays


HEARTBEAT = {"token_retransmit": 250, "heartbeat_failures_allowed": 3, "max_network_delay": 50}  # 0.8 s


@pytest.mark.parametrize(
    ("service", "timers", "seconds"),
    [
        pytest.param("pacemakerd", {}, 2.25, id="two retries of the controller"),
        pytest.param("pacemakerd", HEARTBEAT | {"consensus": 3000}, 1.8, id="timeouts less 2 s", marks=pytest.mark.exhaustive),
        pytest.param("pacemakerd", HEARTBEAT | {"consensus": 2200}, 1.5, id="Corosync's two pings", marks=pytest.mark.exhaustive),
        pytest.param("another", {}, 1.5, id="two ping intervals without Pacemaker"),
    ],
)
def test_only_pacemaker_extends_link_delay(service, timers, seconds):
    totem = TOTEM | timers | {"token": 3000, "fast_failover": "no"}
    with Lab(2, totem=totem) as lab, listen(service, instance=lab[2].instance):
        lab.start()
        lab[2].kill()
        lab[2].start()
        lab[2].wait_logged("the links stay down for")
        assert lab[2].logged(f"the links stay down for {seconds} s")
