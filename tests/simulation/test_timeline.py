"""The timeline of a run marks its violations, and is a single self-contained file."""

import json
import re

import pytest

from devtools.simulator.__main__ import main


@pytest.mark.extensive
def test_a_page_shows_the_violation_and_needs_no_other_file(tmp_path):
    page, defect = tmp_path / "run.html", "deliver a message twice"
    assert main(["replay", "2", "--nodes", "3", "--minutes", "0.05", "--defect", defect, "--html", str(page)]) == 1
    drawn = json.loads(re.search(r'<script id="data" type="application/json">(.*?)</script>', page.read_text(), re.DOTALL)[1])
    assert (len(drawn["nodes"]), drawn["violations"][0]["number"]) == (3, 2)
    assert not re.search(r"https?:|src=|href=|@import|url\(", page.read_text())
