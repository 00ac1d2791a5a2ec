"""Chooses the data directory of a node in the image, from what the container's directories hold.

Each of Kafka's images has its own default directory, and a Compose file mounts its volume there. A node that
writes elsewhere serves well, and loses its records when the container is removed. The `choose_…` functions
avoid that where they may, and `refuse_empty_start` and `storage_warnings` check the result.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from typing import Final

import msgspec

from kraft.server.config import ConfigError

START_EMPTY: Final = "START_EMPTY_IN"
"""The variable that names the directory of a new node beside another node's data.

Its value is a path, so a forgotten variable does not excuse a later mistake in `log.dirs`.
"""


class Volume(Enum):
    """The storage behind a directory."""

    NONE = auto()
    """The container's own file system."""
    ANONYMOUS = auto()
    """A volume that the engine has made by itself. `docker compose down` abandons such a volume."""
    MOUNTED = auto()
    """A volume or a folder that the user has mounted."""


class Place(msgspec.Struct, frozen=True):
    """A directory that may hold a node's data. The directory need not exist.

    With `is_below_mount`, the volume is mounted at a parent, and may be meant for other files.
    With `expects_volume`, Kafka's images give the directory an anonymous volume.
    """

    path: str
    volume: Volume = Volume.NONE
    has_data: bool = False
    is_writable: bool = True
    is_below_mount: bool = False
    expects_volume: bool = False

    @property
    def is_mounted(self) -> bool:
        return self.volume is Volume.MOUNTED


class Choice(msgspec.Struct, frozen=True):
    """The directory to use. None keeps the user's setting."""

    path: str | None
    warning: str | None = None


def choose_default(home: Place, others: Sequence[Place]) -> Choice:
    """The directory of a node without `log.dirs`: where data are, else where a volume is. Raises ConfigError.

    `home` is `/var/lib/kraft`, and `others` are the directories of Kafka's images.
    """
    if home.has_data:
        return Choice(home.path, _check_abandoned(home, others))
    used = [each for each in others if each.has_data]
    if len(used) > 1:
        raise ConfigError(
            f"{used[0].path} and {used[1].path} both hold the data of a node. "
            "Name one of them in KAFKA_LOG_DIRS."
        )
    places = (home, *others)
    mounted = (each for each in places if each.is_mounted)
    writable = (each for each in places if each.is_writable)
    return Choice([*used, *mounted, *writable, home][0].path)


def choose_beside_setting(wanted: Sequence[Place], home: Place) -> Choice:
    """The directory of a node whose file or `KAFKA_…` variable names `wanted`. Raises ConfigError.

    Images before 0.15.0 overruled such a setting, and wrote to `home`. Their volumes stay in use.
    """
    paths = [each.path for each in wanted]
    if home.has_data:
        if home.path in paths:
            return Choice(None)
        _check_abandoned(home, wanted)
        remedy = "Remove the setting, or stop the node and move the files"
        return Choice(home.path, f"{paths[0]} is not used, since the data is in {home.path}. {remedy}")
    is_new = not any(each.has_data for each in wanted)
    if any(each.is_mounted for each in wanted):
        return Choice(None)
    expects_volume = any(each.expects_volume for each in wanted)
    can_stand_in = home.volume is Volume.ANONYMOUS and home.is_writable
    is_in_container = all(each.volume is Volume.NONE for each in wanted)
    if is_new and (home.is_mounted or (expects_volume and is_in_container and can_stand_in)):
        reason = f"{paths[0]} is not on a volume, so the node uses the volume at {home.path}"
        return Choice(home.path, f"{reason}. Remove the setting")
    return Choice(None)


def refuse_empty_start(used: Sequence[Place], known: Sequence[Place], setting: str) -> None:
    """Raise ConfigError if none of the node's directories has data, and one of the `known` directories has.

    `setting` is the name of the flag, variable or key that has chosen the directories.
    """
    former = next((each for each in known if each.has_data), None)
    if former and not any(each.has_data for each in used):
        raise ConfigError(
            f"{former.path} holds the data of a node, and this node would start empty in {used[0].path}. "
            f"Set {setting}={former.path} to continue with that data. "
            f"For a new node beside that data, set the variable {START_EMPTY}={used[0].path}."
        )


def storage_warnings(used: Sequence[Place], known: Sequence[Place]) -> Iterator[str]:
    """Check the directories that a node is about to use, whichever setting or default has chosen them.

    `known` are the usual data directories, of this image and of Kafka's images.
    """
    paths = {each.path for each in used}
    unused = [each for each in known if each.path not in paths]
    spare = next((each for each in unused if each.is_mounted), None)
    remedy = f"Use {spare.path}, which is on a volume." if spare else "Mount a volume there to keep them."
    for each in used:
        if each.volume is Volume.NONE:
            yield f"{each.path} is not on a volume, so ALL RECORDS ARE LOST with the container. {remedy}"
        elif each.volume is Volume.ANONYMOUS:
            yield (
                f"{each.path} is on an anonymous volume, so ALL RECORDS ARE LOST at `docker compose down` "
                f"or `docker rm`. {remedy}"
            )


def _check_abandoned(home: Place, alternatives: Sequence[Place]) -> str | None:
    """The warning if the data are in an anonymous volume while a volume of the user lies unused.

    Raises ConfigError if that volume is mounted at a data directory itself, and so can have no other purpose.
    """
    unused = [] if home.is_mounted else [each for each in alternatives if each.is_mounted]
    if not unused:
        return None
    mounted = min(unused, key=lambda each: each.is_below_mount)
    fact = (
        f"the node's data is in an anonymous volume at {home.path}, and not on the volume at {mounted.path}"
    )
    if mounted.is_below_mount:
        return f"{fact}. Move the files if that volume is meant for them"
    raise ConfigError(
        f"{fact}. Move the files with `docker run --rm --volumes-from CONTAINER IMAGE sh -c "
        f"'mkdir -p {mounted.path} && mv {home.path}/* {mounted.path}'`, or discard them with "
        "`docker compose up --renew-anon-volumes`."
    )
