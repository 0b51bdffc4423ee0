"""The diagnosis behind ``status``, ``explain`` and ``doctor``. docs/internals/architecture.md describes its layers."""
