"""Chooses the data directory of a node whose settings name none.

Kafka's default lies in `/tmp`, which a reboot may empty. So a node that founds or joins a cluster takes the
user's state folder. Releases up to 0.21.0 have put such a node into Kafka's directory, where it still opens.
A member may start again without `--init` and `--join`, and must then find the same data.
"""

from msgspec.structs import replace

from kraft.server.config import ConfigError, Setting, build
from kraft.server.config.start import IDENTITY_SUFFIXES, MEMBERSHIP_FILE, Start
from kraft.system import files
from kraft.system.user_folders import state_folder
from logstore.checkpoints import META_PROPERTIES

_SIGNS_OF_A_START = (MEMBERSHIP_FILE, "cluster.properties", "__cluster_metadata-0")


def with_default_directory(start: Start) -> Start:
    """The start with `log.dirs` in the user's state folder, if its data belong there. Raises ConfigError."""
    if start.text("log.dirs") or "log.dir" in start.given:
        return start
    directory = _lasting_directory(start)
    if directory is None:
        return start
    if "," in directory:
        raise ConfigError(f"{directory}: has a comma, so it cannot be a data directory. Pass --log-dirs.")
    given = {**start.given, "log.dirs": Setting(directory, "the default")}
    metadata_directory = start.directory if start.text("metadata.log.dir") else directory
    return replace(start, given=given, log_dirs=(directory,), directory=metadata_directory)


def _lasting_directory(start: Start) -> str | None:
    """None if the node takes Kafka's default."""
    founds_or_joins = start.flags.init or start.has_identity
    is_temporary_used = _has_data(build.DEFAULT_LOG_DIR)
    try:
        lasting = str(state_folder(start.machine.environment) / "data")
    except ValueError as error:
        if founds_or_joins and not is_temporary_used:
            raise ConfigError(f"the node has no place for its data: {error}. Pass --log-dirs.") from None
        return None
    if not _has_data(lasting):
        if founds_or_joins and is_temporary_used and _is_only_formatted(build.DEFAULT_LOG_DIR):
            raise ConfigError(
                f"{build.DEFAULT_LOG_DIR}: is formatted, but a reboot may empty it. "
                f"Move the directory to {lasting}, or pass --log-dirs."
            )
        return lasting if founds_or_joins and not is_temporary_used else None
    is_other_node_meant = is_temporary_used and not _has_file(build.DEFAULT_LOG_DIR, MEMBERSHIP_FILE)
    return lasting if founds_or_joins or not is_other_node_meant else None


def _has_data(directory: str) -> bool:
    return _has_file(directory, MEMBERSHIP_FILE) or _has_file(directory, META_PROPERTIES)


def _is_only_formatted(directory: str) -> bool:
    """Whether `format` has prepared the directory, perhaps with users, and no node has run there."""
    return not any(_has_file(directory, name) for name in _SIGNS_OF_A_START)


def _has_file(directory: str, name: str) -> bool:
    """Also true if the disk cannot tell: the node then reports the failure, and does not start empty."""
    try:
        return any(files.exists(f"{directory}/{name}{suffix}") for suffix in IDENTITY_SUFFIXES)
    except PermissionError:  # the directory is another account's
        return False
    except OSError:
        return True
