"""Scores the diagnosis on generated incidents with known causes, and on healthy clusters with unusual layouts.

A view is wrong if it states a falsehood as certain, omits the true cause from its candidates, blames an innocent node, or
contradicts the daemon. ssh is a stand-in script; where it cannot cross the fault, listing the cause as a candidate counts as
naming it. A run that fails on a busy host is repeated once, and reported.
"""
