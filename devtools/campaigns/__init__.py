"""The faults, workloads and judges of ``tests/campaigns``, one package each. Several of them share ``plan`` and ``timeline``."""
