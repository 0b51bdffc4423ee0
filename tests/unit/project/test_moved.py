"""Modules remain available at their former paths."""

import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from corosyncd.moved import MOVED

ROOT = Path(__file__).parents[3]


def test_former_path_warns_at_the_import(monkeypatch):
    monkeypatch.delitem(sys.modules, "corosyncctl.cfgtool", raising=False)
    with pytest.warns(DeprecationWarning, match="use corosyncctl.compat.cfgtool") as caught:
        import corosyncctl.cfgtool  # noqa: F401
    assert [warning.filename for warning in caught] == [__file__]


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_both_paths_are_one_module():
    for old, new in MOVED.items():
        assert import_module(old) is import_module(new)
        assert import_module(old).__spec__.name == new


@pytest.mark.extensive
@pytest.mark.parametrize(
    "command",
    [
        ["-m", "corosyncctl.cfgtool"],
        ["-c", "import sys; from corosyncctl.cfgtool import main; sys.exit(main())"],
        ["-c", "import sys; from corosyncctl import cfgtool; sys.exit(cfgtool.main())"],
    ],
    ids=["python -m", "console script", "from package"],
)
def test_former_command_gets_its_arguments_and_sets_its_exit_code(command):
    done = subprocess.run([sys.executable, *command, "-Z"], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert done.stderr.endswith("invalid option -- 'Z'\n")


@pytest.mark.extensive
@pytest.mark.parametrize(
    "program",
    [
        "from docs.example_engine import Example",
        "from docs.example_replica import Entry, Ledger, Place; assert Ledger(3).active is False",
    ],
)
def test_former_example_needs_no_other_import(program):
    done = subprocess.run([sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_unknown_module_is_still_not_found():
    with pytest.raises(ModuleNotFoundError):
        import_module("corosyncctl.nonexistent")


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize("package", ["corosyncctl", "corosyncctl.diagnose"])
def test_split_module_keeps_its_names(package):
    names = {"events": "Event read since", "explain": "explain gather answer last_incident in_words", "doctor": "doctor examine"}
    for module, expected in names.items():
        assert set(expected.split()) <= vars(import_module(f"{package}.{module}")).keys()


@pytest.mark.extensive
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_former_harnesses_of_the_simulator_still_measure():
    sickness, lossy_node = import_module("corosyncsim.sickness"), import_module("corosyncsim.lossy_node")
    outcome = sickness.VotingRing.form(3).suffer(sickness.Sickness(sickness.heavy_loss), 3, 10.0)
    assert (outcome.stalls > 0, outcome.back_after < 5) == (True, True)
    loaded = lossy_node.LoadedCluster(3, {})
    loaded.lose(lossy_node.Loss(3, 40))
    loaded.cluster.run(20)
    assert (len(loaded.impact([3]).evictions), loaded.is_reported(3), loaded.repair() < 10) == (1, True, True)
