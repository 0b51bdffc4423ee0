"""The check of a lossy node under GFS2 rejects wrong histories. The real run needs guest kernels."""

import pytest

from devtools.stack.history import History
from tests.support.lossy_node import check_lossy_node

RIGHT = """\
0 node1 lossy
2 node2 writes 7
3 node3 writes 8
30 node1 off
52 node2 start service
54 node2 writes 9
55 node3 writes 10
"""
WRONG = {
    "never fenced": ("30 node1 off\n", ""),
    "fenced twice": ("55 node3 writes 10\n", "55 node3 writes 10\n70 node1 on\n99 node1 off\n"),
    "a healthy host is reset": ("55 node3 writes 10\n", "55 node3 writes 10\n60 node3 off\n"),
    "the service moves before the reset": ("30 node1 off\n", "29 node2 start service\n30 node1 off\n"),
    "a writer hangs": ("55 node3 writes 10\n", ""),
    "a writer resumes late": ("55 node3", "155 node3"),
}


def check(folder, text):
    (folder / "history").write_text(text)
    check_lossy_node(History.read(folder), "node1", ["node2", "node3"])


def test_a_right_history_passes(tmp_path):
    check(tmp_path, RIGHT)


@pytest.mark.parametrize("fault", WRONG)
def test_a_wrong_history_fails(tmp_path, fault):
    with pytest.raises(AssertionError):
        check(tmp_path, RIGHT.replace(*WRONG[fault]))
