"""The sample output in the README and the manual: its commands, their pages, and how it is shortened."""

import re

ADDRESSES = {"node1": "192.0.2.11", "node2": "192.0.2.12", "node3": "192.0.2.13"}
SETUP = "corosyncctl setup " + " ".join(f"{name}={address}" for name, address in ADDRESSES.items())
STATUS = "corosyncctl status"
DOCTOR = "corosyncctl doctor"
RESTART = "corosyncctl restart node2"
EXPLAIN = "corosyncctl explain node3 --ssh"
PAGES = {
    SETUP: "docs/start/install.md",
    STATUS: "README.md",
    DOCTOR: "docs/howto/troubleshooting.md",
    RESTART: "docs/howto/restarting.md",
    EXPLAIN: "docs/howto/troubleshooting.md",
}
"""The page that shows each command."""
PROMPT = "root@node1:~# "
DIFF = re.compile(r"^@@ .*\n(?:\+.*\n)+", re.MULTILINE)
"""The new file that ``setup`` prints."""
PASSED = re.compile(r"^(PASS .*\n)(?:PASS .*\n){2,}(PASS .*\n)", re.MULTILINE)
"""A series of checks that ``doctor`` has passed."""


def abridged(output):
    """Return the output without the file that ``setup`` prints, and with only the ends of each series of passed checks."""
    return PASSED.sub(r"\1…\n\2", DIFF.sub("…\n", output))


def with_sample(page, command, output):
    """Return the text of a page with new output for this command. Raises ValueError unless the page shows it exactly once."""
    head = f"```console\n{PROMPT}{command}\n"
    text, count = re.subn(rf"{re.escape(head)}.*?^```$", lambda _: f"{head}{output}```", page, flags=re.DOTALL | re.MULTILINE)
    if count != 1:
        raise ValueError(f"expected one console block for {command}, got {count}")
    return text
