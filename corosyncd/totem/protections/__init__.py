"""corosyncd's additions to the membership protocol. It uses only ``protections.Protections`` and the values in ``view``.

| Guard | Purpose | Setting |
|---|---|---|
| ``quarantine/`` | keeps a sick node out of the ring | ``quarantine``, ``stall_recovery`` |
| ``early_gather`` | forms a ring before the token timeout, yet without two quorums | ``early_gather_wait``, ``fast_failover`` |
| ``list_mismatch``, ``node_list`` | keep nodes with different node lists apart | ``nodelist_check`` |
| ``merge_wait`` | reports a loss of quorum before the next merge | none |
| ``join_flood`` | limits the joins per sender | only ``extensions`` |
"""
