"""The former name of ``docs.examples.engine``."""

import sys
import warnings

from docs.examples import engine

warnings.warn("docs.example_engine is deprecated; use docs.examples.engine", DeprecationWarning, stacklevel=2)
sys.modules[__name__] = engine
