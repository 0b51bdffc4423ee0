"""The options shared by all commands that change the cluster. They are in a separate module so that ``config`` loads quickly."""

import argparse


def add_common_arguments(parser: argparse.ArgumentParser, *, skip: bool = True) -> None:
    """Declare the options of every cluster change."""
    parser.add_argument("--dry-run", action="store_true", help="validate on all nodes and show the change, but do not make it")
    parser.add_argument("-c", "--config", default="", metavar="FILE", help="configuration file on every node (default: its own)")
    if skip:
        text = "leave out a node that is down; run 'config sync' as soon as it is back (may be repeated)"
        parser.add_argument("--skip", action="append", default=[], metavar="NODE", help=text)
        text = (
            "for disaster recovery: as --skip, and assert that the node is powered off and will not start with its old "
            "configuration; if that is wrong, the result is split brain (may be repeated)"
        )
        parser.add_argument("--assume-down", action="append", default=[], metavar="NODE", help=text)


def add_outage_argument(parser: argparse.ArgumentParser) -> None:
    """Declare ``--allow-outage``."""
    text = "accept that this Pacemaker resource, group or clone is down while the node is (may be repeated)"
    parser.add_argument("--allow-outage", action="append", default=[], metavar="RESOURCE", help=text)
