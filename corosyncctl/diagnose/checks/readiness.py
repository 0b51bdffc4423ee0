"""``doctor``'s checks of the readiness for a failover. Each docstring is the reasoning that ``doctor RULE`` prints."""

from __future__ import annotations

from collections.abc import Mapping

from corosyncctl.diagnose.analysis.failover import obstacles, remarks
from corosyncctl.diagnose.checks.measurements import HostMeasurements
from corosyncctl.diagnose.checks.result import NO_DAEMON, Result
from corosyncctl.diagnose.model.findings import Severity
from corosyncctl.tool import listed


def failover(measured: HostMeasurements) -> Result:
    """After the loss of any one node, the others must keep quorum, fence it, and have a place for its resources.

    The vote count, the fence devices' configuration and Pacemaker's scheduler predict that. Nothing is fenced or moved.
    A resource that is marked with the tag allow-outage may stop, and is only listed.
    """
    if measured.snapshot is None:
        return NO_DAEMON
    found = obstacles(measured.losses)
    text = "\n".join((*(obstacle.reason for obstacle in found), *remarks(measured.losses)))
    if found:
        return Result(Severity.WARN, text, "\n".join(dict.fromkeys(obstacle.remedy for obstacle in found if obstacle.remedy)))
    is_known = all(loss.verdict == "ready" for loss in measured.losses)
    return Result(Severity.PASS if is_known else Severity.SKIP, text or "there is no other node")


def fencing(measured: HostMeasurements) -> Result:
    """Pacemaker monitors a fence device only on the node where it is started, but any node may have to use it.

    So this node's fencer asks each device that it would use for the power state of the node that it fences. That finds a missing
    agent, password file or route on this host. Nothing is fenced.
    """
    tests = measured.fence_tests
    if isinstance(tests, str):
        return Result(Severity.SKIP, tests)
    if failed := [test for test in tests if test.works is False]:
        return Result(
            Severity.FAIL,
            "\n".join(f"the fence device {test.device} fails on this host when asked about {test.target}" for test in failed),
            "Check its agent, password file and network on this host. The agent's error is in: journalctl -u pacemaker",
        )
    if untested := [test.device for test in tests if test.works is None]:
        return Result(Severity.SKIP, f"the fencer could not test {listed(untested)} from this host")
    if tests:
        return Result(Severity.PASS, f"this host can use {listed(test.device for test in tests)}")
    return Result(Severity.PASS, "this host has no fence device for another node")


def boot(measured: HostMeasurements) -> Result:
    """A node that boots without Pacemaker still votes, and hides that the resources have lost a place to run.

    Whether the services start at boot is a choice, but it should be the same on all nodes. corosyncctl doctor --ssh compares
    them. A service that is masked or not installed is left out.
    """
    if measured.at_boot is None:
        return Result(Severity.SKIP, "the init system did not reply")
    if not measured.at_boot:
        return Result(Severity.PASS, "no init system starts or omits a cluster service")
    enabled = [service for service, is_enabled in measured.at_boot.items() if is_enabled]
    return Result(Severity.PASS, f"at boot, this host starts {listed(enabled, 5) or 'no cluster service'}")


def compare_boots(at_boot: Mapping[str, Mapping[str, bool] | None]) -> Result:
    """Return the result of ``boot`` for all nodes, given by name. None stands for a node that does not report its services."""
    known = {node: services for node, services in at_boot.items() if services is not None}
    differences, remedies = [], []
    for service in dict.fromkeys(service for services in known.values() for service in services):
        enabled = [node for node, services in known.items() if services.get(service)]
        disabled = [node for node, services in known.items() if services.get(service) is False]
        if enabled and disabled:
            differences.append(f"{service} starts at boot on {listed(enabled)}, but not on {listed(disabled)}")
            remedies.append(f"Unless that is intended, run on {listed(disabled)}: systemctl enable {service}")
    if differences:
        return Result(Severity.WARN, "\n".join(differences), "\n".join(remedies))
    if silent := [node for node in at_boot if node not in known]:
        return Result(Severity.SKIP, f"what starts at boot is not known for {listed(silent)}")
    return Result(Severity.PASS, "the nodes start the same services at boot")
