"""The service that the agent ``Floating`` starts: ``server.py ADDRESS PORT PIDFILE``. It needs only the standard library.

A request is a number on a line, and its reply is that many bytes.
"""

import os
import socket
import socketserver
import sys
import threading
import time
from pathlib import Path
from typing import Final

ANNOUNCEMENTS: Final = 5
ANNOUNCEMENT_SECONDS: Final = 0.2
"""The number and the interval of gratuitous ARP requests are those of the agent IPaddr2."""
ARP_REQUEST: Final = bytes.fromhex("0001 0800 06 04 0001")
"""Ethernet, IPv4, the lengths of their addresses, and the operation."""
ETHERTYPE_ARP: Final = 0x0806


class Handler(socketserver.StreamRequestHandler):
    timeout = 5

    def handle(self) -> None:
        self.wfile.write(bytes(int(self.rfile.readline())))


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    request_queue_size = 128
    """Half-open connections on a lossy port must not fill the backlog."""


def announce(address: str) -> None:
    """Tell the neighbours that the address has moved to this host."""
    packed = socket.inet_aton(address)
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as link:
        link.bind(("eth0", 0))
        request = ARP_REQUEST + link.getsockname()[4] + packed + bytes(6) + packed
        for _ in range(ANNOUNCEMENTS):
            link.sendto(request, ("eth0", ETHERTYPE_ARP, 0, 0, b"\xff" * 6))
            time.sleep(ANNOUNCEMENT_SECONDS)


def main() -> None:
    """Listen, and serve in a child process."""
    address, port, pidfile = sys.argv[1:]
    with Server((address, int(port)), Handler) as server:
        if child := os.fork():
            Path(pidfile).write_text(str(child))
            return
        os.setsid()
        threading.Thread(target=announce, args=(address,)).start()
        server.serve_forever()


if __name__ == "__main__":
    main()
