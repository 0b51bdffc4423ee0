"""The protocol of Amir et al., "The Totem Single-Ring Ordering and Membership Protocol", ACM TOCS 13(4), 1995.

Read ``state`` and ``token`` first. On a first reading, skip the calls to ``state.traffic``, ``state.protections`` and
``state.diagnostics``. Comments cite the paper by "section", and docs/protocol/totem.md by section sign.

| Section | Modules | The paper's variables |
|---|---|---|
| 5, total ordering | ``operational``, ``ordering``, ``mcast`` | my_aru: ``queue.aru``; my_token_seq: ``token_seq_seen`` |
| 6, membership | ``gather``, ``membership``, ``commit``, ``timers`` | my_proc_set: ``proc``; my_fail_set: ``failed`` |
| 7, recovery | ``recovery``, ``commit.install`` | my_trans_memb: ``transitional``; my_deliver_memb: ``deliver_members`` |
| 8, flow control | ``ordering`` | my_trc: ``_sent_last``; my_pbl: ``backlog_reported`` |

Other variables only drop the prefix, as in ``ring_id``, ``members`` and ``aru_count``. The paper's message is a *frame* here.
"""
