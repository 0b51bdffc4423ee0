"""``corosyncctl metrics`` and ``corosyncctl serve``: Prometheus metrics and the live page, for either daemon."""

from __future__ import annotations

import argparse
import socket
import sys
from contextlib import closing, suppress
from typing import Final
from urllib.parse import urlsplit

from coroipc.errors import CorosyncError
from corosyncctl.cluster.probe import STALL_SECONDS
from corosyncctl.cluster.snapshot import ANSWER_SECONDS, Hung, time_limit
from corosyncctl.diagnose.collect.observe import read_pacemaker
from corosyncctl.monitor.overview import observations_of, with_services
from corosyncctl.monitor.readings import DaemonMonitor, compare_files
from corosyncctl.monitor.sampler import Sampler
from corosyncctl.startup import collect_as_usual
from corosyncctl.tool import Failed, retry_while_busy
from corosyncd.extras import needs

DEFAULT_ADDRESS: Final = "127.0.0.1:9665"
_CONFIG: Final = "configuration file to compare with the daemon (default: the daemon's default file)"


def add_metrics(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``metrics``."""
    parser.add_argument("-c", "--config", default="", metavar="FILE", help=_CONFIG)
    parser.set_defaults(run=_metrics)


def _metrics(options: argparse.Namespace) -> int:
    """Print the metrics. Return 0 even if the daemon is down, so that a textfile collector still replaces its file."""
    with needs("metrics"):
        from corosyncctl.monitor.metrics import diagnosed, render

    reading, files, folder = None, None, ""
    with (
        suppress(CorosyncError, Hung),
        time_limit(ANSWER_SECONDS) as extend,
        closing(retry_while_busy(lambda: DaemonMonitor(extend), 3)) as connection,
    ):
        connection.probe(start=True, timeout=STALL_SECONDS)
        reading, folder = retry_while_busy(connection.read, 3), connection.state_directory
    with suppress(CorosyncError, Hung), time_limit(ANSWER_SECONDS):
        files = compare_files(options.config, reading.snapshot)[0] if reading else None
    found = diagnosed(with_services(observations_of(reading, folder, files), read_pacemaker(reading.snapshot))) if reading else []
    sys.stdout.write(render(reading, files, found).decode())
    return 0


def add_serve(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``serve``."""
    text = "address of the page and of /metrics; there is no authentication (default: %(default)s)"
    parser.add_argument("--listen", type=_address, default=DEFAULT_ADDRESS, metavar="ADDRESS:PORT", help=text)
    parser.add_argument("--metrics-listen", type=_address, metavar="ADDRESS:PORT", help="a further address with only /metrics")
    text = "a host name under which the page may be requested, besides localhost and addresses (may be repeated)"
    parser.add_argument("--allow-host", action="append", default=[], metavar="NAME", help=text)
    parser.add_argument("-c", "--config", default="", metavar="FILE", help=_CONFIG)
    parser.set_defaults(run=_serve)


def _address(text: str) -> tuple[str, int]:
    with suppress(ValueError):
        parts = urlsplit(f"//{text}")
        if parts.hostname and parts.port is not None and parts.netloc == text:
            return parts.hostname, parts.port
    raise argparse.ArgumentTypeError(f"expected ADDRESS:PORT, such as {DEFAULT_ADDRESS} or [::1]:9665, got {text!r}")


def _listen(address: tuple[str, int], what: str, path: str) -> socket.socket:
    host = f"[{address[0]}]" if ":" in address[0] else address[0]
    try:
        listener = socket.create_server(address, family=socket.AF_INET6 if ":" in host else socket.AF_INET)
    except OSError as error:
        raise Failed(f"cannot listen on {host}:{address[1]}: {error.strerror}") from None
    print(f"{what}: http://{host}:{listener.getsockname()[1]}{path}", flush=True)
    return listener


def _serve(options: argparse.Namespace) -> int:
    with needs("serve"):
        from corosyncctl.monitor import server

    sampler = Sampler(options.config)
    names = {name.lower() for name in ("localhost", options.listen[0], *options.allow_host)}
    page = server.application([*server.page_routes(sampler), server.metrics_route(sampler)], names)
    listeners = [(_listen(options.listen, "page", "/"), page)]
    if options.metrics_listen:  # Accept any Host header here, because Prometheus sends the name of its scrape target.
        only_metrics = server.application([server.metrics_route(sampler)], None)
        listeners.append((_listen(options.metrics_listen, "metrics", "/metrics"), only_metrics))
    collect_as_usual()
    sampler.start()
    server.run(listeners)
    return 0
