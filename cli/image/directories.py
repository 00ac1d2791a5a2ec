"""Examines the container's data directories, and applies the choice of `volumes` to a node's settings."""

import glob
import os
import re
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from pathlib import Path
from typing import Final

from cli.image.mounts import NODE_FILES, is_of_engine, is_read_only, mount_table, mounts_in
from cli.image.volumes import (
    START_EMPTY,
    Place,
    Volume,
    choose_beside_setting,
    choose_default,
    is_disposable,
    refuse_empty_start,
    storage_warnings,
)
from kraft.server.config import ConfigError, Setting
from kraft.server.config.build import directories_in
from kraft.server.config.setting import SettingSource
from kraft.server.config.sources import IMAGE_ROOT
from kraft.server.config.start import Start
from kraft.server.data_directories import LOCK_FILE

HOME: Final = "var/lib/kraft"
_OF_CHART: Final = "var/lib/kraft/data"
_DECLARED_VOLUME: Final = "var/lib/kafka/data"
"""A VOLUME of Kafka's images. This image declares none here, since that would hide a volume at a parent."""
_OF_OTHER_IMAGES: Final = (
    _DECLARED_VOLUME,  # Confluent
    "bitnami/kafka/data",
    "tmp/kraft-combined-logs",  # Apache, without variables
    "tmp/kafka-logs",  # Apache, with variables
    "kafka/kafka-logs",  # wurstmeister
)
_BY_HOST_NAME: Final = "kafka/kafka-logs-*"
_ANONYMOUS: Final = re.compile(r"/[0-9a-f]{64}(/_data)?$")
"""The usual source of an anonymous volume under Docker, podman and containerd."""
_EMPTY_DIR: Final = "/kubernetes.io~empty-dir/"
_KEY: Final = "log.dirs"
_SEARCH_DEPTH: Final = 2
"""Reaches `kafka/data` in a volume that used to be mounted at `/bitnami`."""
_MOST_FOLDERS: Final = 500
"""For each level of each volume."""


def with_image_directory(given: Mapping[str, Setting], environment: Mapping[str, str]) -> dict[str, Setting]:
    """The settings with the image's choice of `log.dirs`. Raises ConfigError."""
    root = Path(environment[IMAGE_ROOT])
    known = _known_places(root)
    chosen = _with_choice(given, environment, known)
    log_dirs, metadata_dir = directories_in(chosen, environment)
    used = _places((*log_dirs, metadata_dir), root)
    declared = environment.get(START_EMPTY, "")
    is_declared_new = bool(declared) and os.path.realpath(declared) in {place.path for place in used}
    if not is_declared_new and all(place.is_empty for place in used):
        # Several brokers may share a volume, if each has a setting that names its own folder there.
        has_own_folder = chosen == given and all(place.is_on_volume for place in used)
        found = _nodes_in_volumes(root, 0 if has_own_folder else _SEARCH_DEPTH)
        refuse_empty_start(used, (*known, *found), _setting_name(chosen))
    return chosen


def _nodes_in_volumes(root: Path, depth: int) -> list[Place]:
    """The directories with a node's data in all writable volumes, down to `depth` levels below a mount."""
    found = []
    for point in parse_volumes(mount_table(), root):
        if os.path.isdir(point) and not is_of_engine(point, root) and not is_read_only(point):
            for level in range(depth + 1):
                folders = glob.iglob(os.path.join(glob.escape(str(point)), *"*" * level, ""))
                found += [folder for folder in islice(folders, _MOST_FOLDERS) if _has_data(Path(folder))]
    return _places(found, root)


def _setting_name(given: Mapping[str, Setting]) -> str:
    """The name under which the user has set `log.dirs`. A setting of a lower rank would have no effect."""
    origin = given[_KEY].origin if _KEY in given else ""
    return origin if origin.endswith(("--log-dirs", "_LOG_DIRS", "_LOG_DIR")) else _KEY


def _with_choice(
    given: Mapping[str, Setting], environment: Mapping[str, str], known: Sequence[Place]
) -> dict[str, Setting]:
    setting = given.get(_KEY)
    is_set = setting is not None and bool(setting.text.strip())
    if setting and is_set and setting.source in {SettingSource.FLAG, SettingSource.KRAFT_VARIABLE}:
        return dict(given)
    root = Path(environment[IMAGE_ROOT])
    home, *others = known
    if not is_set and "log.dir" not in given:
        choice = choose_default(home, others)
        return {**given, _KEY: Setting(str(choice.path), "the image", warning=choice.warning)}
    log_dirs, _ = directories_in(given, environment)
    choice = choose_beside_setting(_places(log_dirs, root), home, others)
    if choice.path is None:
        return dict(given)
    origin = given[_KEY if is_set else "log.dir"].origin
    return {**given, _KEY: Setting(choice.path, origin, warning=choice.warning)}


def directory_warnings(start: Start) -> tuple[str, ...]:
    """The ways in which the node's directories may lose records. Call this before the node writes to them."""
    root = Path(start.machine.environment[IMAGE_ROOT])
    used = _places(dict.fromkeys((*start.log_dirs, start.directory)), root)
    return tuple(storage_warnings(used, _known_places(root)))


def disposable_directories(directories: Sequence[str], environment: Mapping[str, str]) -> tuple[str, ...]:
    """Those of the directories that are on no volume of the user's; none if the mounts are unknown."""
    if not mount_table():
        return ()
    root = Path(environment[IMAGE_ROOT])
    home, *places = _places((root / HOME, *directories), root)
    return tuple(path for path, place in zip(directories, places, strict=True) if is_disposable(place, home))


def parse_volumes(table: str, root: Path) -> dict[Path, Volume]:
    """The volumes below `root` in Linux's `mountinfo`, by mount point.

    A tmpfs or an emptyDir at `/tmp` is left out: that is the scratch space of a read-only container.
    """
    volumes = {}
    for source, point, is_tmpfs in mounts_in(table, root):
        is_temporary = is_tmpfs or _EMPTY_DIR in source
        if is_temporary and point == root / "tmp":
            continue
        if is_tmpfs:
            volumes[point] = Volume.MEMORY
        elif _EMPTY_DIR in source:
            volumes[point] = Volume.OF_POD
        else:
            volumes[point] = Volume.ANONYMOUS if _ANONYMOUS.search(source) else Volume.MOUNTED
    return volumes


def check_writable(directory: str) -> None:
    """Raise ConfigError if this user can neither write to the directory nor create it.

    Every user may write to a new volume. The lock shows whether a node of another user has written there.
    """
    existing = _nearest_existing(Path(directory, LOCK_FILE))
    if _is_writable(existing):
        return
    from kraft.system import posix

    user = posix.os.getuid()
    owner = existing.stat().st_uid
    if is_read_only(existing):
        raise ConfigError(f"cannot write to {directory}: it is read-only. Mount a writable volume there.")
    as_owner = "" if owner == user else f', or run the container as its owner (user: "{owner}")'
    raise ConfigError(
        f"cannot write to {directory}: user {user} has no permission for {existing}. "
        f"Mount a volume that user {user} may write to (chown {user}){as_owner}."
    )


def _known_places(root: Path) -> list[Place]:
    """The directory of this image, and then those of other images."""
    usual = _places((root / path for path in (HOME, *_OF_OTHER_IMAGES)), root)
    only_if_used = _places((root / _OF_CHART, *root.glob(_BY_HOST_NAME)), root)
    return [*usual, *(place for place in only_if_used if not place.is_empty)]


def _places(directories: Iterable[str | Path], root: Path) -> list[Place]:
    volumes = parse_volumes(mount_table(), root)
    return [_place(Path(directory), volumes, root) for directory in directories]


def _place(directory: Path, volumes: Mapping[Path, Volume], root: Path) -> Place:
    path = Path(os.path.realpath(directory))
    existing = _nearest_existing(path)
    point = next((folder for folder in (path, *path.parents) if folder in volumes), path)
    is_below_mount = point != path
    is_for_other_files = is_below_mount and is_read_only(existing)
    return Place(
        str(path),
        Volume.NONE if is_for_other_files else volumes.get(point, Volume.NONE),
        has_data=_has_data(path),
        is_writable=_is_writable(existing),
        is_below_mount=is_below_mount,
        expects_volume=path.is_relative_to(root / _DECLARED_VOLUME),
        is_readable=_is_readable(path),
    )


def _has_data(directory: Path) -> bool:
    return any(os.path.exists(directory / name) for name in NODE_FILES)


def _is_readable(directory: Path) -> bool:
    """Whether the system says if a node's file is in the directory, and does not fail instead."""
    try:
        (directory / NODE_FILES[0]).stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
    return True


def _nearest_existing(path: Path) -> Path:
    return next(folder for folder in (path, *path.absolute().parents) if os.path.exists(folder))


def _is_writable(path: Path) -> bool:
    return os.access(path, os.W_OK | os.X_OK if os.path.isdir(path) else os.W_OK)
