"""A running daemon imports none of its own modules, so an upgrade on disk cannot mix two versions in one process."""

import pytest

from corosynclab import Lab
from corosynclab.lab import ENCRYPTED_KNET
from corosynclab.node import PACKAGES
from tests.support.replaced_files import install, use_everything


@pytest.mark.extensive
def test_node_survives_replaced_modules(tmp_path):
    install(PACKAGES, tmp_path / "installed")
    with Lab(2, totem=ENCRYPTED_KNET, packages=tmp_path / "installed") as lab:
        lab.start()
        for module in (*tmp_path.rglob("*.py"), *tmp_path.rglob("*.so")):
            module.unlink()
            module.with_name(f"{module.name.partition('.')[0]}.py").write_text("raise SystemExit('another version')")
        use_everything(lab)
        lab[1].wait_logged("Configuration was reloaded")
        assert not lab[1].logged("another version")
        assert not lab[1].logged("Traceback")
