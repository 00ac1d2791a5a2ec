"""Chooses the data directory of a node in the image, from what the container's directories hold.

Each of Kafka's images has its own default directory, and a Compose file mounts its volume there. A node that
writes elsewhere serves well, and loses its records when the container is removed. The `choose_…` functions
avoid that where they may, and `refuse_empty_start` and `storage_warnings` check the result.

The image declares one volume, at `/var/lib/kraft`, so an engine mounts something there even if the user has
not. Any other mount is the user's own. Only a guess from the mount's source tells whether a volume is
anonymous. That guess may lead to a warning or a refusal, and never chooses a directory.

A broker registers which of its directories are on no volume of the user's (`is_disposable`). No partition
waits for the return of such a directory.
"""

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from pathlib import PurePosixPath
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
    MEMORY = auto()
    """A tmpfs, which is empty at each start."""
    ANONYMOUS = auto()
    """A volume that looks as if the engine had made it. `docker compose down` abandons such a volume."""
    OF_POD = auto()
    """An emptyDir of Kubernetes, which ends with its pod."""
    MOUNTED = auto()
    """Any other volume or folder."""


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
    is_readable: bool = True

    @property
    def is_empty(self) -> bool:
        """Whether the directory is known to hold no node."""
        return self.is_readable and not self.has_data

    @property
    def is_on_volume(self) -> bool:
        return self.volume is not Volume.NONE

    @property
    def seems_lasting(self) -> bool:
        """Whether the directory seems to outlive `docker compose down`. This is a guess."""
        return self.volume in (Volume.MOUNTED, Volume.OF_POD)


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
    used = [place for place in others if place.has_data]
    if len(used) > 1:
        raise ConfigError(
            f"{used[0].path} and {used[1].path} both hold the data of a node. "
            "Name one of them in KAFKA_LOG_DIRS."
        )
    if used:
        return Choice(used[0].path, _check_abandoned(used[0], others))
    writable = (place for place in (home, *others) if place.is_writable)
    chosen = [*_on_volumes(others), *writable, home][0]
    _check_not_passed_over(chosen, (home, *others))
    return Choice(chosen.path)


def choose_beside_setting(wanted: Sequence[Place], home: Place, others: Sequence[Place]) -> Choice:
    """The directory of a node whose file or `KAFKA_…` variable names `wanted`. Raises ConfigError.

    Images before 0.15.0 overruled such a setting, and wrote to `home`. Their volumes stay in use. A setting
    that misses the user's volume yields to that volume too.
    """
    first = wanted[0]
    if home.has_data:
        if home.path in {place.path for place in wanted}:
            return Choice(None)
        _check_abandoned(home, (*wanted, *others))
        remedy = "Remove the setting, or stop the node and move the files"
        return Choice(home.path, f"{first.path} is not used, since the data is in {home.path}. {remedy}")
    if any(place.is_on_volume or not place.is_empty for place in wanted):
        return Choice(None)
    volumes = [place for place in _on_volumes(others) if not place.is_below_mount]
    if any(place.expects_volume for place in wanted) and home.is_on_volume and home.is_writable:
        volumes.append(home)
    chosen = [*(place for place in volumes if place.has_data), *volumes, first][0]
    if chosen.is_empty:
        _check_not_passed_over(chosen, (home, *volumes))
    if chosen is first:
        return Choice(None)
    reason = f"{first.path} is not on a volume, so the node uses the volume at {chosen.path}"
    return Choice(chosen.path, f"{reason}. Remove the setting")


def _on_volumes(places: Sequence[Place]) -> list[Place]:
    """The places that are on a volume: disks before memory, and a mount of its own before one at a parent."""
    on_volumes = (place for place in places if place.is_on_volume)
    return sorted(on_volumes, key=lambda place: (place.volume is Volume.MEMORY, place.is_below_mount))


def _check_not_passed_over(chosen: Place, known: Sequence[Place]) -> None:
    """Raise ConfigError if another volume seems better suited for a new node than the `chosen` directory."""

    def suitability(place: Place) -> tuple[bool, bool]:
        return place.seems_lasting, place.seems_lasting and not place.is_below_mount

    best = max(known, key=suitability)
    if suitability(best) > suitability(chosen):
        raise ConfigError(
            f"the node would keep its data in {chosen.path}, and not on the volume at {best.path}. "
            f"Set KAFKA_LOG_DIRS={best.path}, or confirm with KRAFT_LOG_DIRS={chosen.path}."
        )


def refuse_empty_start(used: Sequence[Place], known: Sequence[Place], setting: str) -> None:
    """Raise ConfigError if all of the node's directories are empty, and one of the `known` ones may not be.

    `setting` is the name of the flag, variable or key that has chosen the directories.
    """
    former = next((place for place in known if not place.is_empty), None)
    if former is None or not all(place.is_empty for place in used):
        return
    new = used[0].path
    if former.has_data:
        fact = f"{former.path} holds the data of a node"
        remedy = f"Set {setting}={former.path} to continue with that data, or move its files to {new}"
    else:
        fact = f"{former.path} cannot be read, so it may hold the data of a node"
        remedy = "Run the container as the owner of that directory, or change its permissions"
    raise ConfigError(
        f"{fact}, and this node would start empty in {new}. {remedy}. "
        f"For a new node beside that data, set the variable {START_EMPTY}={new}."
    )


def is_disposable(place: Place, home: Place) -> bool:
    """Whether the directory ends with its container or pod.

    A volume that looks anonymous counts only at `home`, where the engine adds one that nobody has asked for.
    """
    if place.volume is Volume.ANONYMOUS:
        return home.volume is Volume.ANONYMOUS and PurePosixPath(place.path).is_relative_to(home.path)
    return place.volume is not Volume.MOUNTED


def storage_warnings(used: Sequence[Place], known: Sequence[Place]) -> Iterator[str]:
    """Check the directories that a node is about to use, whichever setting or default has chosen them.

    `known` are the usual data directories, of this image and of Kafka's images.
    """
    paths = {place.path for place in used}
    unused = [place for place in known if place.path not in paths]
    spare = next((place for place in unused if place.seems_lasting), None)
    remedy = f"Use {spare.path}, which is on a volume." if spare else "Mount a volume there to keep them."
    for place in used:
        if place.volume is Volume.NONE:
            yield f"{place.path} is not on a volume, so ALL RECORDS ARE LOST with the container. {remedy}"
        elif place.volume is Volume.MEMORY:
            yield f"{place.path} is on a tmpfs, so ALL RECORDS ARE LOST when the container stops. {remedy}"
        elif place.volume is Volume.ANONYMOUS:
            yield (
                f"{place.path} is on an anonymous volume, so ALL RECORDS ARE LOST at `docker compose down` "
                f"or `docker rm`. {remedy}"
            )


def _check_abandoned(used: Place, known: Sequence[Place]) -> str | None:
    """The warning if the data are in `used`, while a volume of the user lies unused.

    Raises ConfigError if the data seem to be in an anonymous volume, and the unused volume is mounted at a
    data directory itself, and so can have no other purpose.
    """
    unused = (place for place in known if place.seems_lasting and place.path != used.path)
    spare = min(unused, key=lambda place: place.is_below_mount, default=None)
    if spare is None or (used.seems_lasting and spare.is_below_mount):
        return None
    is_anonymous = used.volume is Volume.ANONYMOUS
    where = f"an anonymous volume at {used.path}" if is_anonymous else used.path
    fact = f"the node's data is in {where}, and not on the volume at {spare.path}"
    if spare.is_below_mount or not is_anonymous:
        return f"{fact}. Move the files if that volume is meant for them"
    raise ConfigError(
        f"{fact}. Move the files with `docker run --rm --volumes-from CONTAINER IMAGE sh -c "
        f"'mkdir -p {spare.path} && mv {used.path}/* {spare.path}'`, or discard them with "
        "`docker compose up --renew-anon-volumes`."
    )
