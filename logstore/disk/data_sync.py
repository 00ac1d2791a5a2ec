"""Syncs a file's data with the cheapest call that the system has."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Final

sync_data: Final[Callable[[int], None]] = getattr(os, "fdatasync", os.fsync)
"""Syncs a descriptor; raises OSError. macOS has only `fsync`, which leaves data in the drive's cache."""
