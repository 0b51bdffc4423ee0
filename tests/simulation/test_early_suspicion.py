"""Property 23 in a gather: the time that a member gets although its host returns ICMP errors."""

import pytest

from corosyncd.config.ring_parameters import derive
from corosyncsim.checkers.early_suspicion import EarlySuspicions
from corosyncsim.record.wiretap import Join

CONFIG = derive({}, 3)
ALL = (1, 2, 3)


def join(sender, failed=(), proc=ALL):
    return Join(**{**dict.fromkeys(Join._fields, 0), "sender": sender, "proc": proc, "failed": failed})


@pytest.mark.parametrize(("accuser", "share", "violations"), [(2, 1.0, 0), (2, 0.9, 1), (4, 1.0, 1)])
def test_only_a_members_accusation_leaves_the_first_timeout_running(accuser, share, violations):
    checker, due = EarlySuspicions(CONFIG), share * CONFIG.consensus
    checker.installed(1, ALL)
    checker.join_sent(1, join(1), 0.0, 0.0)
    checker.refused(1, 3, 3, 0.1)
    checker.join_read(1, join(accuser, failed=(1,)))
    checker.join_sent(1, join(1, failed=(accuser,)), due - 0.1, due - 0.1)
    checker.join_sent(1, join(1, failed=(accuser, 3)), due, due)
    assert len(checker.violations) == violations
