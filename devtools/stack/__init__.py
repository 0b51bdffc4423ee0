"""Pacemaker on any kind of host: its agents and configuration, when it is settled, and what its resources have done."""
