"""Names a node's folders and files inside a log directory that it has taken over from Apache Kafka.

Kafka refuses to start beside an unknown folder, but skips each partition of its metadata topic. So the node's
folders have such names, and Kafka can start again without any preparation.
"""

import os
from typing import Final

OWN_FOLDER: Final = "__cluster_metadata-1"
"""The node's data directory. It stays in this place after Kafka's files are released."""
DRAFT_FOLDER: Final = "__cluster_metadata-2"
DEV_FOLDER: Final = "__cluster_metadata-3"
"""The logs and client files of `kraft-node dev`."""
DISCARDED_FOLDER: Final = "__cluster_metadata-4"

KAFKA_FILES: Final = "kafka-files.json"
"""In OWN_FOLDER until the release: describes Kafka's files as the takeover has found them."""
PLAN_FILE: Final = "takeover-plan"
"""In a voter's metadata directory until the release, for the nodes that have yet to take over."""


def is_taken_over(directory: str) -> bool:
    """Whether a configured directory holds a node's data in OWN_FOLDER."""
    return os.path.isdir(f"{directory}/{OWN_FOLDER}")


def own_directory(directory: str) -> str:
    """The place of the node's data in a configured directory."""
    return f"{directory}/{OWN_FOLDER}" if is_taken_over(directory) else directory
