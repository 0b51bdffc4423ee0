"""Long runs on real daemons, one package each. ``plan`` and ``timeline`` hold the planned faults that several of them share."""
