"""What corosyncctl knows of Pacemaker 2.0.3 and later, which it reads through Pacemaker's own tools.

``tools`` asks for the CIB and the status, and ``state`` interprets one reading of both. ``reader`` turns that into a
``workload``, with the help of ``outages`` and ``losses``. Every prediction comes from ``forecast``, which runs the scheduler.
"""
