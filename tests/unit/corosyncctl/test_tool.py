"""The polling loop and the text formatting that the commands share."""

from types import SimpleNamespace

import pytest

from corosyncctl import tool


@pytest.mark.parametrize(("seconds", "times"), [(-1, [0]), (0, [0]), (5, [0, 2, 4, 6])])
def test_polling_tries_immediately_and_once_more_at_the_deadline(monkeypatch, seconds, times):
    pauses = []
    monkeypatch.setattr(tool, "time", SimpleNamespace(monotonic=lambda: sum(pauses), sleep=pauses.append))
    assert [sum(pauses) for _ in tool.polling(seconds, 2)] == times


def test_cells_are_padded_to_their_column():
    assert tool.aligned([("a", "100"), ("bcd", "2")], right=[1]) == [["a  ", "100"], ["bcd", "  2"]]


def test_only_the_chosen_control_characters_are_kept():
    assert tool.printable("é\t\x1b[2J\n", keep="\t") == "é\t\\x1b[2J\\n"
