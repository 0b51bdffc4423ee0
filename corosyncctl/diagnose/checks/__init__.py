"""The checks of ``doctor``, each of which turns ``Facts`` into a ``Result``."""
