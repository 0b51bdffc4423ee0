"""A start and the frequent commands import only what they need, and a running daemon imports nothing."""

import re
import subprocess
import sys
from collections import Counter

import pytest

from corosynclab import Lab
from corosynclab.lab import ENCRYPTED_KNET
from tests.support.replaced_files import use_everything

pytestmark = pytest.mark.extensive

TRACE = """
import os, sys

class Trace:
    def find_spec(self, name, path=None, target=None):
        if sys._getframe(2).f_code.co_name == "_find_and_load_unlocked":  # Not a mere search for a package.
            os.write(2, f"import {os.getpid()} {name}\\n".encode())

sys.meta_path.insert(0, Trace())
"""
UNUSED = {"rich"}


def imports(text):
    """Return the pid and the module of each import in a traced program's output."""
    return [(int(pid), name) for pid, name in re.findall(r"^import (\d+) (\S+)$", text, re.MULTILINE)]


def modules(text):
    return {name for _, name in imports(text)}


def test_daemon_imports_only_at_the_start_and_without_duplicating_work(customize):
    customize(TRACE)
    with Lab(2, totem=ENCRYPTED_KNET) as lab:
        lab.start()
        node = lab[1]
        at_start = imports(node.written())
        names = modules(node.written())
        assert {"bz2", "cryptography", "lzma", "structlog.processors", "yaml"} <= names
        assert names & UNUSED == set()
        roles = node.processes()
        # The configuration helper also tries the encryption library, so that one that crashes cannot take the daemon with it.
        lasting = Counter(name for pid, name in set(at_start) if pid in roles)
        assert [
            name for name, count in lasting.items() if count > 1 and name.partition(".")[0] not in sys.stdlib_module_names
        ] == []
        assert {roles.get(pid, "helper") for pid, _ in at_start} == {"executive", "fork server", "helper"}
        use_everything(lab)
        assert imports(node.written()) == at_start


@pytest.mark.parametrize(
    ("totem", "unused"),
    [({"transport": "udpu"}, "corosyncd.knet.knet"), ({"transport": "knet", "crypto_cipher": "none"}, "lz4")],
)
def test_unencrypted_node_does_not_import_cryptography(customize, totem, unused):
    customize(TRACE)
    with Lab(1, totem=totem) as lab:
        lab.start()
        assert modules(lab[1].written()) & {"yaml", "cryptography", unused} == {"yaml"}


@pytest.mark.parametrize(
    ("module", "settings", "message"),
    [
        ("cryptography.hazmat.primitives.hmac", {}, "totem.crypto_hash: sha256 does not work on this host"),
        ("bz2", {"knet_compression_model": "bzip2"}, "totem.knet_compression_model: bzip2 does not work on this host"),
    ],
)
def test_start_with_a_broken_library_names_the_setting(customize, module, settings, message):
    customize(f"import sys; sys.modules[{module!r}] = None")
    with Lab(1, totem=ENCRYPTED_KNET | settings) as lab:
        lab[1].start()
        assert lab[1].wait_end() == 8
        assert re.search(rf"corosync\.yaml:\d+:\d+: {message}", lab[1].written())


def test_start_with_a_crashing_library_is_a_configuration_error(customize, tmp_path):
    (tmp_path / "cryptography.py").write_text("import os; os.abort()")
    customize(f"import resource, sys; resource.setrlimit(resource.RLIMIT_CORE, (0, 0)); sys.path.insert(0, {str(tmp_path)!r})")
    with Lab(1, totem=ENCRYPTED_KNET) as lab:
        lab[1].start()
        assert lab[1].wait_end() == 8
        assert "killed by SIGABRT" in lab[1].written()


@pytest.mark.parametrize(
    ("words", "unused"),
    [
        (["corosyncctl.compat.cmapctl", "-g", "totem.cluster_name"], {"argparse", "dataclasses", "libquorum", "pathlib"}),
        (["corosyncctl.compat.quorumtool", "-s"], {"argparse", "dataclasses", "libcfg", "pathlib"}),
        (["corosyncctl", "status"], {"corosyncd.config.load", "subprocess"}),
    ],
    ids=["cmapctl", "quorumtool", "status"],
)
def test_command_imports_only_what_it_uses(cluster, customize, words, unused):
    customize(TRACE)
    done = cluster[1].run(sys.executable, "-m", *words)
    assert modules(done.stderr) & {"libcmap", "asyncio", "msgpack", "rich", "structlog", "yaml", *unused} == {"libcmap"}


@pytest.mark.parametrize(
    ("line", "is_brief"),
    [("", True), ("status --json", True), ("status --watch --help", False), ("restart --help", False), ("serve --help", False)],
)
def test_only_a_brief_command_imports_lazily(line, is_brief):
    """An upgrade can replace the files while the others run. Python 3.14 and earlier have no lazy imports."""
    mode = "getattr(sys, 'get_lazy_imports', lambda: 'normal')()"
    program = f"import atexit, sys; atexit.register(lambda: print({mode})); from corosyncctl.__main__ import main; main()"
    done = subprocess.run([sys.executable, "-c", program, "--instance=absent", *line.split()], capture_output=True, text=True)
    assert done.stdout.split()[-1] == ("all" if is_brief and sys.version_info >= (3, 15) else "normal"), done.stderr
