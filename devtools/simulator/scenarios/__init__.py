"""Scripted scenarios, and shrinking a failed run into one."""
