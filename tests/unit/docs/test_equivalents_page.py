"""Every command that docs/howto/equivalents.md offers in place of another tool's exists, with its options."""

import re
from itertools import takewhile

import pytest

from corosyncctl.__main__ import main
from tests.support.checkout import ROOT

ROWS = re.findall(r"^\|.*\|(.*)\|$", (ROOT / "docs/howto/equivalents.md").read_text(), re.MULTILINE)


@pytest.mark.parametrize("command", sorted(set(re.findall("`(.+?)`", "".join(ROWS)))))
def test_the_command_exists(command, capsys):
    words = command.split()
    with pytest.raises(SystemExit, match="0"):
        main([*takewhile(str.isalpha, filter(str.islower, words)), "--help"])
    usage = capsys.readouterr().out.partition("\n\n")[0]
    assert set(filter(str.islower, words)) <= set(re.findall(r"[\w-]+", usage))
