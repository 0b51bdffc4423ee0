"""The agent's operations on this node's corosync-qdevice and its NSS database.

All nodes of a cluster share one client certificate. Its private key travels only in requests and replies, which use standard
input and output, and otherwise exists only in directories that are closed to other users.
"""

from __future__ import annotations

import base64
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from corosyncctl.agent.protocol import Effect, Message
from corosyncctl.cluster import init_system
from corosyncctl.cluster.programs import NoReply, brief, run
from corosyncctl.device import heuristic, operations, probe
from corosyncctl.device.probe import SERVICE
from corosyncctl.tool import Failed, polling
from corosyncd.environment import for_tools

CERTUTIL: Final = "corosync-qdevice-net-certutil"
PROGRAMS: Final = (SERVICE, "corosync-qdevice-tool", CERTUTIL, "certutil", "pk12util")
DATABASE: Final = Path("/etc/corosync/qdevice/net/nssdb")
AUTHORITY: Final = "QNet CA"
CERTIFICATE: Final = "Cluster Cert"
"""The certificate nicknames that the distribution's tools use in the NSS database."""
PROGRAM_SECONDS: Final = 50.0


def pem_body(text: str) -> str:
    """Return the base64 text of the first certificate, without line breaks. The result is empty if there is no certificate."""
    found = re.search(r"-----BEGIN CERTIFICATE-----(.*?)-----END CERTIFICATE-----", text, re.DOTALL)
    return "".join(found[1].split()) if found else ""


def _run(*command: str | Path) -> str:
    """Run a command and return its standard output. Raises Failed."""
    name = command[0]
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=PROGRAM_SECONDS,
            env=for_tools(),
        )
    except OSError as error:
        raise Failed(f"{name} cannot be run: {error.strerror}") from None
    except subprocess.TimeoutExpired:
        raise NoReply(f"{name} did not finish within {PROGRAM_SECONDS:g} s") from None
    if done.returncode:
        raise Failed(f"{name} failed with status {done.returncode}: {' '.join(done.stderr.split())[-300:]}")
    return done.stdout


def _output(*command: str | Path) -> str:
    """Return a query's output; "" if it fails. Raises NoReply, which does not show that a certificate is absent."""
    try:
        return _run(*command)
    except NoReply:
        raise
    except Failed:
        return ""


def _authority() -> str:
    return pem_body(_output("certutil", "-L", "-d", DATABASE, "-n", AUTHORITY, "-a"))


def _subject() -> str:
    """Return the name of the cluster for which this node has a valid certificate, or ""."""
    if not _output("certutil", "-V", "-d", DATABASE, "-n", CERTIFICATE, "-u", "C", "-e"):
        return ""
    found = re.search(r'Subject: "CN=([^"]*)"', _run("certutil", "-L", "-d", DATABASE, "-n", CERTIFICATE))
    return re.sub(r"\n +", "", found[1]) if found else ""


def _status() -> str:
    """Return what corosync-qdevice reports; "" only if it is not running."""
    try:
        return _output("corosync-qdevice-tool", "-s")
    except NoReply as error:
        return str(error)


def _inspect(_config: str, request: operations.Endpoint) -> operations.Client:
    address, error = probe.connect(request.host, request.port)
    unreachable_because = (getattr(error, "strerror", None) or str(error)) if error else ""
    obstacle = ""
    if request.probe:
        obstacle = probe.obstacle((*heuristic.COMMAND, address)) if address else unreachable_because
    status = _status()
    found = re.search(r"^Algorithm:\s*(.*)", status, re.MULTILINE)
    return operations.Client(
        missing=[name for name in PROGRAMS if not shutil.which(name)],
        unreachable_because=unreachable_because,
        refused=isinstance(error, ConnectionRefusedError),
        authority=_authority(),
        subject=_subject(),
        running=bool(status),
        algorithm=found[1].lower().replace("fifty-fifty split", "ffsplit") if found else "",
        probed_address=address if request.probe and not obstacle else "",
        probe_obstacle=obstacle,
    )


@contextmanager
def _private_file(data: str = "") -> Iterator[Path]:
    DATABASE.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=DATABASE.parent) as folder:
        path = Path(folder, "data")
        path.write_bytes(base64.b64decode(data))
        yield path


def _encoded(path: Path) -> str:
    return base64.b64encode(path.read_bytes()).decode()


def _new_database(authority: str) -> None:
    """Create an NSS database that trusts ``authority``. An existing database that holds a certificate is kept as nssdb.bak."""
    if _output("certutil", "-L", "-d", DATABASE, "-n", CERTIFICATE):
        shutil.rmtree(DATABASE.with_suffix(".bak"), ignore_errors=True)
        DATABASE.rename(DATABASE.with_suffix(".bak"))
    shutil.rmtree(DATABASE, ignore_errors=True)
    with _private_file(authority) as file:
        _run(CERTUTIL, "-i", "-c", file)


def _request(_config: str, request: operations.NewKey) -> operations.SigningRequest:
    _new_database(request.authority)
    _run(CERTUTIL, "-r", "-n", request.cluster)
    return operations.SigningRequest(_encoded(DATABASE / "qdevice-net-node.crq"))


def _accept(_config: str, request: operations.Signed) -> operations.Credentials:
    with _private_file(request.certificate) as file:
        _run(CERTUTIL, "-M", "-c", file)
    exported = DATABASE / "qdevice-net-node.p12"
    bundle = _encoded(exported)
    exported.unlink()
    return operations.Credentials(bundle, _authority())


def _export(_config: str, _request: Message) -> operations.Credentials:
    with _private_file() as file:
        _run("pk12util", "-d", DATABASE, "-o", file, "-W", "", "-n", CERTIFICATE)
        return operations.Credentials(_encoded(file), _authority())


def _import(_config: str, request: operations.Credentials) -> Message:
    _new_database(request.authority)
    with _private_file(request.bundle) as file:
        _run(CERTUTIL, "-m", "-c", file)
    return Message()


def _start(_config: str, request: operations.Enable) -> Effect:
    is_managed = init_system.has(SERVICE)
    must_enable = is_managed and not init_system.is_enabled(SERVICE)
    if must_enable:
        init_system.enable(SERVICE, True)
    must_start = request.now and not _status()
    if must_start:
        if is_managed:
            init_system.start(SERVICE, PROGRAM_SECONDS)
        else:
            Path("/run", SERVICE).mkdir(0o770, exist_ok=True)
            status, output = run(SERVICE, seconds=PROGRAM_SECONDS)
            if status:
                raise Failed(f"{SERVICE} failed with status {status}: {brief(output)}")
    return Effect(changed=must_enable or must_start)


def _stop(_config: str, request: operations.Disable) -> Effect:
    return Effect(changed=stop(forget=request.forget))


def stop(*, forget: bool) -> bool:
    """Stop and disable the service, and with ``forget`` delete the certificate. Return whether that was needed. Raises Failed."""
    changed = bool(_status())
    if init_system.has(SERVICE):
        changed |= bool(init_system.is_enabled(SERVICE)) or init_system.is_active(SERVICE)
        init_system.retire(SERVICE)
    with suppress(Failed):
        _run("corosync-qdevice-tool", "-H")  # It may have been started by hand.
    if all(_status() for _ in polling(PROGRAM_SECONDS, 0.1)):
        raise Failed(f"{SERVICE} is still running")
    if forget:
        for database in (DATABASE, DATABASE.with_suffix(".bak")):
            changed |= database.exists()
            shutil.rmtree(database, ignore_errors=True)
    return changed


HANDLERS: Final = (
    operations.INSPECT.served_by(_inspect),
    operations.REQUEST.served_by(_request),
    operations.ACCEPT.served_by(_accept),
    operations.EXPORT.served_by(_export),
    operations.IMPORT.served_by(_import),
    operations.START.served_by(_start),
    operations.STOP.served_by(_stop),
)
