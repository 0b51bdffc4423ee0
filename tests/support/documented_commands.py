"""The command lines that the manual shows, so that tests run what readers type."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGES = ("docs/start/install.md", "docs/howto/monitoring.md", "docs/howto/troubleshooting.md", "docs/howto/reconfiguration.md")


def commands():
    """Return every distinct command line that starts with a Corosync tool, the exporter or curl."""
    texts = [(ROOT / page).read_text().partition("## Rotating the key")[0] for page in PAGES]  # Rotation needs ssh.
    texts.append((ROOT / "docs/howto/migrating.md").read_text().split("## By hand")[1])
    lines = (line for text in texts for line in text.splitlines())
    found = (re.fullmatch(r" {4}((?:corosync|ha_cluster_exporter|curl).*?)(?: +#.*)?", line) for line in lines)
    return list(dict.fromkeys(match[1] for match in found if match))


def documented(program):
    """Return the only documented command line that runs this program."""
    (command,) = (command for command in commands() if command.split()[0] == program)
    return command
