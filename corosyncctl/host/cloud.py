"""Recognises the cloud providers that pause virtual machines for maintenance, by the firmware's DMI strings alone.

The strings are those of crmsh (utils.py) and cloud-init (ds-identify). crmsh also accepts the vendors Microsoft and Google, and
then asks a metadata service. Those names alone would also match a local Hyper-V guest and a Chromebook.
"""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from typing import Final

DMI: Final = Path("/sys/class/dmi/id")
_SIGNS: Final = (
    ("Azure", "chassis_asset_tag", "7783-7084-3265-9085-8269-3286-77"),
    ("AWS", "sys_vendor", "Amazon EC2"),
    ("AWS", "product_version", r".*\bamazon"),  # Xen instances.
    ("Google Cloud", "product_name", "Google Compute Engine"),
    ("Google Cloud", "product_serial", "GoogleCloud-.*"),
)


def provider() -> str:
    """Return the name of the cloud in which this host runs, or ""."""
    for name, file, pattern in _SIGNS:
        with suppress(OSError):  # Many hosts have no DMI, and only root may read the serial number.
            if re.fullmatch(pattern, (DMI / file).read_text(errors="replace").strip()):
                return name
    return ""
