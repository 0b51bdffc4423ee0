"""Derives incidents and their causes from recorded events. It never looks at the local host."""
