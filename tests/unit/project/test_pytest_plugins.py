"""The pytest plugins are loaded by every pytest run in an environment, whatever its version and the installed extras."""

import subprocess
import sys
from importlib import import_module

import pytest

PLUGINS = ["corosynclab.pytest_plugin", "corosyncsim.pytest_plugin"]
OPTIONS_OF_PLUGGY_1_0 = {"hookwrapper", "optionalhook", "tryfirst", "trylast", "specname"}
WITHOUT_EXTRAS = """
import sys, pytest
sys.modules.update(dict.fromkeys(["yaml", "msgpack", "structlog", "posix_ipc", "sysv_ipc", "setproctitle"]))
sys.exit(pytest.main(sys.argv[1:]))
"""


@pytest.mark.parametrize("plugin", PLUGINS)
def test_hooks_use_only_options_of_old_pluggy(plugin):
    hooks = [getattr(value, "pytest_impl", {}) for value in vars(import_module(plugin)).values() if callable(value)]
    assert {option for hook in hooks for option, value in hook.items() if value} <= OPTIONS_OF_PLUGGY_1_0


@pytest.mark.extensive
def test_without_extras_other_tests_pass_and_fixtures_name_the_extra(tmp_path, monkeypatch):
    (tmp_path / "test_it.py").write_text(
        "def test_other(): pass\ndef test_real(local_cluster): pass\ndef test_simulated(simulated_cluster): pass\n"
    )
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    command = [sys.executable, "-c", WITHOUT_EXTRAS, "-q", "-rN", "-Werror", *(f"-p{plugin}" for plugin in PLUGINS)]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    assert "1 passed, 2 errors" in output
    for fixture, extra in (("local_cluster", "daemon"), ("simulated_cluster", "simulator")):
        (line,) = [line for line in output.splitlines() if line.startswith(f"{fixture}: ")]
        assert f"pip install '.[{extra}]'" in line
