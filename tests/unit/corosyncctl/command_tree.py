"""Lists corosyncctl's commands from its argument parser."""

import argparse


def commands(current, *words):
    if current.get_default("run"):
        yield " ".join(words)
    for action in current._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, each in action.choices.items():
                yield from commands(each, *words, name)
