"""Reconfiguration of real daemons: random reloads, and settings at their bounds."""
