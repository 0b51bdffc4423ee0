"""A host's management controller, which serves IPMI and works the rack's power switch.

It runs on Debian's Python, which has pyghmi, and so imports nothing from the checkout.
"""

import json
import socket
import sys

from pyghmi.ipmi.bmc import Bmc
from pyghmi.ipmi.private import session


class Controller(Bmc):
    def __init__(self, rack, host, address, user, password):
        session.myself = address  # pyghmi wakes its I/O thread with a datagram, by default to the loopback address.
        super().__init__({user: password}, address=address)
        self._rack, self._host = rack, host

    def _request(self, method):
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile() as replies:
            connection.connect(self._rack)
            connection.sendall(json.dumps([method, self._host]).encode() + b"\n")
            return json.loads(replies.readline())

    def get_power_state(self):
        return int(self._request("is_on"))

    def power_off(self):
        self._request("off")

    def power_on(self):
        self._request("on")


if __name__ == "__main__":
    controller = Controller(*sys.argv[1:])
    print("ready", flush=True)
    controller.listen()
