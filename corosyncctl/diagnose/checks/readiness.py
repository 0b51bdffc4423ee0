"""``doctor``'s checks of the readiness for a failover. Each docstring is the reasoning that ``doctor RULE`` prints."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from corosyncctl.diagnose.analysis.failover import obstacles, remarks
from corosyncctl.diagnose.checks.measurements import HostMeasurements
from corosyncctl.diagnose.checks.result import NO_DAEMON, Result
from corosyncctl.diagnose.collect.readiness import FenceTest
from corosyncctl.diagnose.model.findings import Severity
from corosyncctl.guard.verdict import NodeLoss, Obstacle
from corosyncctl.pacemaker.software import faults_in, with_faults
from corosyncctl.pacemaker.workload import NO_FENCE
from corosyncctl.tool import listed

_REPAIR_FENCE: Final = (
    "Check the device's agent, password file, network and pcmk_host_map. The agent's error is in: journalctl -u pacemaker"
)


def failover(measured: HostMeasurements) -> Result:
    """After the loss of any one node, the others must keep quorum, fence it, and start its resources.

    The vote count, the fence devices' configuration and Pacemaker's scheduler predict that, and the checks fencing and software
    add what this host can test. With --ssh, each verdict comes from the nodes that would survive. Nothing is fenced or moved.
    A resource in the tag allow-outage may stop, and is only listed.
    """
    return result_of(losses(measured)) if measured.snapshot else NO_DAEMON


def losses(measured: HostMeasurements) -> list[NodeLoss]:
    """Return the predictions, with the faults that this host's tests have found."""
    own, found = measured.readiness, []
    for loss in with_faults(measured.losses, own.name, faults_in(own.software)):
        failed = (
            test for test in own.fence_tests if test.works is False and (test.target_id or test.target) == (loss.id or loss.name)
        )
        fences = (Obstacle(NO_FENCE, _failure(test, own.name), _REPAIR_FENCE) for test in failed)
        found.append(
            replace(loss, obstacles=list(dict.fromkeys((*loss.obstacles, *fences))), unknown=loss.unknown or own.unknown)
        )
    return found


def result_of(predicted: Sequence[NodeLoss]) -> Result:
    """Return the result of ``failover`` for these predictions."""
    found = obstacles(predicted)
    text = "\n".join((*(obstacle.reason for obstacle in found), *remarks(predicted)))
    if found:
        return Result(Severity.WARN, text, "\n".join(dict.fromkeys(obstacle.remedy for obstacle in found if obstacle.remedy)))
    is_known = all(loss.verdict == "ready" for loss in predicted)
    return Result(Severity.PASS if is_known else Severity.SKIP, text or "there is no other node")


def _failure(test: FenceTest, host: str) -> str:
    result = f"does not reply within {test.timeout} s" if test.timeout else "fails"
    return f"the fence device {test.device} {result} on {host} when asked about {test.target}"


def fencing(measured: HostMeasurements) -> Result:
    """Pacemaker monitors a fence device only on the node where it is started, but any node may have to use it.

    So this node's fencer asks each device that it would use for the power state of the node that it fences, and waits as long as
    for a real fence. That finds a missing agent, password file or route on this host. Nothing is fenced.
    """
    if measured.readiness.unknown:
        return Result(Severity.SKIP, measured.readiness.unknown)
    tests = measured.readiness.fence_tests
    if failed := [_failure(test, "this host") for test in tests if test.works is False]:
        return Result(Severity.FAIL, "\n".join(failed), _REPAIR_FENCE)
    if untested := [test.device for test in tests if test.works is None]:
        return Result(Severity.SKIP, f"the fencer could not test {listed(untested)} from this host")
    remark = ""
    if exposed := listed(test.target for test in tests if test.shares_power):
        remark = f"A loss of power on {exposed} cannot be fenced, because the management controller goes down with its host. "
        remark += "Without redundant power supplies, add a switched power strip or an sbd disk."
    usable = f"can use {listed(test.device for test in tests)}" if tests else "has no fence device for another node"
    return Result(Severity.PASS, f"this host {usable}", suggestion=remark)


def software(measured: HostMeasurements) -> Result:
    """A passive host drifts, and Pacemaker notices that only when it starts a resource there.

    So each resource that a failover would put on this host is examined. A unit must not be masked, and the programs, files,
    accounts and units that it needs must exist. So must a file system's device, unless another resource may provide it.
    An OCF agent validates its resource, with all file systems read-only. A complaint that can be due to storage that is not
    mounted yet leaves the resource unchecked. With --ssh, the files that the resources' parameters name are compared too, and
    so is Pacemaker's key if there is a remote node, a guest or a bundle.
    """
    checked = measured.readiness.software
    others = (loss for loss in measured.losses if measured.readiness.name not in ("", loss.name))
    unknown = measured.readiness.unknown or next((loss.unknown for loss in others if loss.unknown and not loss.moves), "")
    if unknown and not checked:
        return Result(Severity.SKIP, unknown)
    doubts = [f"{name} was not checked: {result.doubt}" for name, result in checked.items() if result.doubt]
    if faults := [f"{name} would not start on this host: {fault}" for name, fault in faults_in(checked).items()]:
        return Result(Severity.FAIL, "\n".join(faults + doubts), "Repair that, or ban the resource from this host.")
    if doubts:
        return Result(Severity.SKIP, "\n".join(doubts), "Only a move to this host shows whether it starts.")
    return Result(
        Severity.PASS, f"this host has the software for {listed(checked)}" if checked else "no resource would move here"
    )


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
