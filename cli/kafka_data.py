"""Refuses a data directory that Apache Kafka has written, before a node changes anything in it.

The files have the same names as a node's own. A broker would not find the topics in its cluster's metadata,
and would serve as an empty broker.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from kraft.server.data_directories import FormatError
from logstore.checkpoints import META_PROPERTIES

_OWN_CHECKSUM: Final = b'"checksum"'


def refuse_kafka_data(directories: Iterable[str]) -> None:
    """Raise FormatError for the first directory with logs of Apache Kafka."""
    for directory in directories:
        with suppress(OSError, ValueError):  # the node reports an unreadable directory itself
            if _has_kafka_logs(Path(directory)):
                raise FormatError(
                    f"{directory}: holds the data of Apache Kafka, which kraft-node cannot open. Use an "
                    "empty volume or directory. To keep the records, run Kafka on this one, and copy them "
                    "with `kraft copy`."
                )


def _has_kafka_logs(directory: Path) -> bool:
    """Java begins a properties file with a comment, and a node never does.

    `kafka-storage.sh format` writes that file too, so the directory must also have a log, and no file that
    only a node writes.
    """
    with (directory / META_PROPERTIES).open("rb") as file:
        if file.read(1) != b"#":
            return False
    state = directory / "__cluster_metadata-0/quorum-state"
    if os.path.exists(directory / "cluster.properties") or (
        os.path.exists(state) and _OWN_CHECKSUM in state.read_bytes()
    ):
        return False
    return any(directory.glob("*-*/*.log"))
