"""The README's first commands, in a fresh clone and without root, on the oldest and the newest supported Python."""

import re

import pytest

from tests.release.cache import CHECKOUT, shell
from tests.release.interpreters import NEWEST, OLDEST, conda_forge

AS_NOBODY = """
git clone --quiet --no-hardlinks "$CHECKOUT" clone
chown --recursive nobody .
unset COROSYNCD_FORBID_SKIPS  # Some tests need root, and CI runs those.
export HOME=$PWD
cd clone
setpriv --reuid=nobody --regid=nogroup --clear-groups sh -exc "$COMMANDS"
.venv/bin/python --version
"""


@pytest.mark.parametrize(("version", "compiler"), [(OLDEST, "false"), (NEWEST, "gcc")])
def test_the_first_commands_work_without_root(readable, version, compiler):
    commands = re.findall(r"^ {4}(make \w+)", (CHECKOUT / "README.md").read_text(), re.MULTILINE)
    assert commands == ["make demo", "make test"]
    if version == NEWEST:
        commands.append("make docs")
    path = f"{conda_forge(version).parent}:/usr/bin:/bin"
    output = shell(AS_NOBODY, cwd=readable, CHECKOUT=CHECKOUT, COMMANDS="\n".join(commands), PATH=path, CC=compiler)
    assert output.splitlines()[-1].startswith(f"Python {version}.")
    assert (readable / "clone/build/docs/html/index.html").exists() == (version == NEWEST)
