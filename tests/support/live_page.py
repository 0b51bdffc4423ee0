"""Serves the live page on a lab node, and waits for its text in a browser."""

import sys

from corosynclab import wait_until


def serve(node, port=0):
    server = node.popen(sys.executable, "-m", "corosyncctl", "serve", "--listen", f"127.0.0.1:{port}", "--config", node.file)
    return server, server.stdout.readline().split()[1]


def shows(page, *texts):
    wait_until(lambda: all(text in page.text() for text in texts), f"{texts} on the page", page.text)
