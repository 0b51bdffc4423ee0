"""The former name of ``docs.examples.ledger``."""

import sys
import warnings

from docs.examples import ledger

warnings.warn("docs.example_replica is deprecated; use docs.examples.ledger", DeprecationWarning, stacklevel=2)
sys.modules[__name__] = ledger
