"""Random cluster changes under faults, verified against the daemons and their files.

Some steps run two commands at once, or kill a command and rerun it, while a host is down or the cluster is partitioned. Then:

- Two disjoint memberships are never quorate at once, unless the administrator chose ``two_node``.
- A node that has quorum before a command keeps it, unless it is being removed.
- No comment, unrelated setting or key is lost, and a refused command changes no file.
- A rerun finishes a change that has begun. After the fault, all nodes have the same settings and form one quorate ring.

``sequences`` is a second kind of run, with Pacemaker, in which hosts move between clusters.
"""
