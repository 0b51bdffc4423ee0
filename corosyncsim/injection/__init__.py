"""Fault injection, and deliberate defects that test the checkers."""
