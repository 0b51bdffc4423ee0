"""Keeps a sick node out of the ring until it is healthy. Start with docs/internals/quarantine.md.

There are three steps, and one word for each:

1. A detector *suspects* a node. That is only evidence.
2. ``decisions`` counts the fault, and may *quarantine* the node.
3. The gather *fails* a quarantined node: it puts it into Totem's failed set.

| Module | Job |
|---|---|
| ``states`` | a node's states, the table of transitions, and the invariants |
| ``decisions`` | the only code that changes a state |
| ``majority`` | whose votes can be spared |
| ``detectors/`` | the evidence, one module for each kind of fault |
| ``admission`` | drops a quarantined node's frames, and reports what joins and timeouts reveal |
| ``distrust`` | drops a sick member's join if it would fail healthy ones |
| ``notices`` | what the members tell a quarantined node and each other, and what they do with its reports |
| ``health_check`` | what the quarantined node does |
| ``wire`` | the frames of those two |
"""
