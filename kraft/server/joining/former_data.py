"""Examines the directories of a node that has no membership file. Changes nothing."""

import os
from collections.abc import Sequence

from kraft.server.config import NodeConfig
from kraft.server.data_directories import FormatError
from kraft.server.joining.errors import JoinError
from kraft.server.quorum.storage.state_file import decode_state
from kraft.server.quorum.storage.stored import LOG_DIRECTORY, STATE_FILE
from kraft.system import files
from logstore.checkpoints import META_PROPERTIES, MetaProperties, MetaPropertiesError, read_meta_properties
from logstore.disk.storage import LocalStorage, StorageError
from logstore.identity_files import COPY

_MAKE_DYNAMIC = "Start the node as before, run `kraft features upgrade kraft.version`, and then use --init."


def owner_of(log_dirs: Sequence[str], metadata_dir: str) -> MetaProperties | None:
    """The node and cluster of the first formatted directory. Raises FormatError."""
    for directory in (metadata_dir, *log_dirs):
        try:
            if (owner := read_meta_properties(LocalStorage(), directory)) is not None:
                return owner
        except StorageError as error:
            raise FormatError(str(error)) from error
        except MetaPropertiesError as error:
            raise FormatError(f"{directory}/{META_PROPERTIES}: {error}") from error
    return None


def check_may_found(config: NodeConfig, *, has_secret: bool, is_secure: bool) -> None:
    """Raise JoinError unless `--init` leaves the node's cluster whole. Raises FormatError.

    A controller of a dynamic quorum stays in that quorum, if it keeps its secret and its kind of links.
    """
    advice = (
        "--init needs an empty directory, the data of a single node, or a controller of a dynamic quorum."
    )
    path = f"{config.metadata_dir}/{LOG_DIRECTORY}/{STATE_FILE}"
    try:
        text = LocalStorage().read_text(path)
        identity = None if text is None else decode_state(text, path)[1]
    except StorageError as error:
        raise FormatError(str(error)) from error
    if text is None and (used := next(filter(_has_followed, config.log_dirs), None)):
        raise JoinError(f"{used}: holds the data of a broker whose controllers are elsewhere. {advice}")
    if identity is None:
        return
    if identity.seat is None and set(identity.voters) - {config.node_id}:
        raise JoinError(
            f"{config.metadata_dir}: belongs to a static quorum of the controllers "
            f"{', '.join(map(str, identity.voters))}. {_MAKE_DYNAMIC}"
        )
    if identity.seat is not None and not identity.seat.is_only_voter and (is_secure or not has_secret):
        raise JoinError(
            f"{config.metadata_dir}: belongs to a quorum with other voters. Start the node with --join. "
            "If the cluster has no token yet, keep its cluster.secret, and leave out --secure."
        )


def _has_followed(directory: str) -> bool:
    """Whether a broker has stored logs or metadata in the directory."""
    names = os.listdir(directory) if files.is_folder(directory) else []
    has_logs = any(name != LOG_DIRECTORY and name.rpartition("-")[2].isdecimal() for name in names)
    identities = {name.removesuffix(COPY) for name in names}
    return META_PROPERTIES in identities and (has_logs or "cluster.properties" in identities)
