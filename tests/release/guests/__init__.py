"""Clusters of Debian 12 hosts with their own kernels (User-Mode Linux), for sbd, watchdogs, DLM and GFS2."""
