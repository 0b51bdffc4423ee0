"""The copy of corosyncctl that a restart runs on each node."""

import json
import subprocess
import sys

import pytest

from corosyncctl.agent import portable
from corosyncctl.commands.new_cluster import NewNode, configuration
from corosyncctl.ssh import Ssh, TargetHost


@pytest.mark.extensive
def test_the_copy_inspects_an_encrypted_node_with_the_standard_library_alone(tmp_path, monkeypatch):
    folder, host = tmp_path / "run", TargetHost("this host", local=True)
    monkeypatch.setattr(portable, "FOLDER", str(folder))
    python, *_, copy = portable.deploy(Ssh(), [host])[host]
    assert portable.deploy(Ssh(), [host]) == {host: [python, "-I", copy]}
    assert (sorted(each.name for each in folder.iterdir())[1:], folder.stat().st_mode & 0o777) == (["latest"], 0o700)

    (tmp_path / "key").write_bytes(bytes(256))
    (tmp_path / "key").chmod(0o400)
    text = configuration([NewNode("n1", ("127.0.0.1",))], "test").replace("totem:\n", f"totem:\n  keyfile: {tmp_path}/key\n")
    (tmp_path / "corosync.yaml").write_text(f"{text}system:\n  state_dir: {tmp_path}\n")
    script = (
        f"import sys; sys.path.insert(0, {copy!r}); from corosyncctl.agent import portable; portable.FOLDER = {str(folder)!r}; "
        "from corosyncctl.__main__ import main; sys.exit(main())"
    )
    command = [
        sys.executable,
        "-I",
        "-S",
        "-c",
        script,
        "--instance=none",
        "agent",
        "inspect",
        f"--config={tmp_path}/corosync.yaml",
    ]
    reply = json.loads(subprocess.run(command, input=b'{"protocol": 1}', capture_output=True, check=True).stdout)
    assert (reply["node"], reply["errors"]) == (1, [])
