"""Runs ``corosyncctl report`` on a cluster that exists only as observations."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

from corosyncctl.__main__ import main
from corosyncctl.agent.operations import Report
from corosyncctl.agent.protocol import HostFailure
from corosyncctl.commands import report
from corosyncctl.diagnose import bundle
from corosyncctl.diagnose.collect import remote
from corosyncctl.diagnose.model.observations import Daemon, Observations
from corosyncctl.tool import Failed

FROM_STATES = (
    *("views", "strangers", "boots", "uptimes", "hung", "stopped", "unconfigured", "restarting", "files"),
    *("workload", "stopped_pacemakers"),
)


def write_report(live, folder, monkeypatch, options="--ssh"):
    """Return the path of the bundle. Each node contributes what it knows about itself, and the survey has the rest."""

    def collect(node):
        own = Observations(node, live.names, live.views.get(node), now=live.now, boot=live.boots.get(node, ""))
        own = replace(live, views={}, stopped=(), files={}, asked=False) if node == live.here else own
        monkeypatch.setattr(bundle, "thoroughly", lambda _: replace(own, records={node: live.records.get(node, [])}))
        return bundle.collect("none.conf")

    def ask(_operation, hosts, done):
        for host in hosts:
            is_reached = live.daemon(host.id) is not Daemon.UNKNOWN or host.id in live.records
            done(host, Report(collect(host.id)) if is_reached else HostFailure("No route to host", True))

    monkeypatch.setattr(bundle, "_COMMANDS", {})
    monkeypatch.setattr(bundle, "Cmap", Mock(side_effect=Failed("no daemon")))
    monkeypatch.setattr(bundle, "system_logs", lambda *_: {})
    monkeypatch.setattr(bundle.measurements, "gather", lambda *_: SimpleNamespace(running={}, written={}))
    monkeypatch.setattr(bundle, "report", SimpleNamespace(examine=lambda _: {}, report=str))
    monkeypatch.setattr(report, "collect", lambda _: collect(live.here))
    monkeypatch.setattr(report, "Agents", lambda _: SimpleNamespace(ask=ask, ssh=None))
    monkeypatch.setattr(remote, "survey", lambda *_, **__: {})
    monkeypatch.setattr(remote, "with_states", lambda own, *_: replace(own, **{it: getattr(live, it) for it in FROM_STATES}))
    main(["report", *options.split(), "-o", str(folder / "bundle.tar.gz")])
    return str(folder / "bundle.tar.gz")
