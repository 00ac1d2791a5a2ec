"""The time before a certificate's expiry at which nodes, the doctor and the listing begin to warn."""

from datetime import timedelta
from typing import Final

WARNING_PERIOD: Final = timedelta(days=30)
