"""The time before a certificate's expiry at which nodes, the doctor and the listing begin to warn."""

from __future__ import annotations

from datetime import timedelta
from typing import Final

WARNING_PERIOD: Final = timedelta(days=30)
