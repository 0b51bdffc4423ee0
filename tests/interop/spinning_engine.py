"""A service engine that spins when a key tells it to."""

import os
import time

from corosyncd.engines.engine import Description, Engine

SPIN = "spinning.pid"
LONGEST_SPIN = 30


class Spinning(Engine):
    description = Description(name="spinning", service_id=8, load_name="spinning", title="spins", tracked=("spinning.",))

    def keys_changed(self, changes):
        value, end = self.host.key(SPIN), time.monotonic() + LONGEST_SPIN
        if value is not None and int.from_bytes(value.data, "little") == os.getpid():
            while time.monotonic() < end:
                pass
