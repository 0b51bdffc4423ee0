"""The input of a diagnosis (``Case``) and its output (``Finding``)."""
