"""The modes of the files that a command creates for a node."""

import contextlib
import os
from collections.abc import Iterator

from kraft.server.config.sources import IMAGE_ROOT
from kraft.system.modes import closed_to_others


@contextlib.contextmanager
def creating_node_files() -> Iterator[None]:
    """Close new files to other accounts. In the image, the next start may have another user of this group."""
    with closed_to_others(shares_with_group=IMAGE_ROOT in os.environ):
        yield
