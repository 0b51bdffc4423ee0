"""Reads and writes configurations without the parsers and the editor under test."""

import re

import yaml

from corosynclab.lab import corosync_conf


def path_of(node):
    """Return the node's configuration file, or None."""
    return next((path for name in ("corosync.yaml", "corosync.conf") if (path := node.file.with_name(name)).exists()), None)


def read(path):
    """Return the sections as dictionaries of strings. ``node`` is a list."""
    text = path.read_text()
    if path.suffix == ".yaml":
        return yaml.load(text, yaml.BaseLoader)
    stack = [{}]
    for line in map(str.strip, text.splitlines()):
        if not line or line.startswith("#"):
            continue
        if line == "}":
            stack.pop()
        elif line.endswith("{"):
            name, section = line[:-1].strip(), {}
            stack[-1][name] = [*stack[-1].get(name, []), section] if name == "node" else section
            stack.append(section)
        else:
            key, value = line.split(":", 1)
            stack[-1][key] = value.strip()
    return stack[0]


def write(path, sections, notes=()):
    """Write the sections with a comment above and inside each, followed by any ``notes`` not already in the text."""
    text = ""
    for name, section in sections.items():
        if path.suffix == ".yaml":
            body = yaml.safe_dump({name: section}, sort_keys=False).replace("'", "")
        else:
            body = corosync_conf({name: section}).replace("  ", "    ")
        head, rest = body.split("\n", 1)
        text += f"# Above {name}.\n{head}\n  # Inside {name}.\n{rest}\n"
    path.write_text(text + "".join(f"{note}\n" for note in sorted(notes) if note not in text))


def comments(path):
    return set(re.findall("#.*", path.read_text()))


def flat(sections, prefix=""):
    """Return the values by dotted key. A node's keys have its name in place of its position."""
    found = {}
    for name, value in sections.items():
        if isinstance(value, list):
            found |= flat({each["name"]: each for each in value}, prefix)
        elif isinstance(value, dict):
            found |= flat(value, f"{prefix}{name}.")
        else:
            found[prefix + name] = value
    return found


def numbers(sections):
    """Return the hosts in the nodelist. A host's number is in its name, and need not be its node id."""
    return [int(node["name"].removeprefix("node")) for node in sections["nodelist"]["node"]]
