"""Runs a program of the image as the user to whom the container's files belong.

The image starts as user 10001, who owns the volumes of every release. The files of Apache's and Confluent's
images belong to user 1000, and Bitnami's to user 1001. The image never has root's rights, so it has a copy of
`setpriv` for each of the two, with that user's set-user-ID bit. Only user 10001 can reach these copies.
"""

import os
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from enum import IntEnum
from itertools import islice
from pathlib import Path
from stat import S_IROTH, S_ISDIR, S_IWOTH
from typing import Final

from cli.image.mounts import NODE_FILES, is_of_engine, is_read_only, mount_table, mounts_in
from kraft.system import posix

DEFAULT_USER: Final = 10001
OTHER_USERS: Final = {1000: 1000, 1001: 0}
"""The group of each user."""
SWITCHES: Final = "usr/libexec/kraft/users"
_MOST_ENTRIES: Final = 500
"""For each mount. Health checks pay for this search too."""


class Claim(IntEnum):
    """The reasons to run as a file's owner, the strongest first."""

    NODE_DATA = 0
    PRIVATE = 1
    MOUNTED_FOLDER = 2
    """A mounted folder to which others may not write. It may be meant for the data."""


def become_owner(command: Sequence[str], root: Path = Path("/")) -> None:
    """Run the launcher's command again as the owner of the mounted files. Returns if the user stays."""
    if posix.os.getuid() != DEFAULT_USER or not _may_switch(root / SWITCHES):
        return
    points = [mount.point for mount in mounts_in(mount_table(), root)]
    user = chosen_user(point for point in points if not is_of_engine(point, root))
    if user != DEFAULT_USER:
        switch = str(root / SWITCHES / str(user) / "setpriv")
        ids = [f"--reuid={user}", f"--regid={OTHER_USERS[user]}", "--keep-groups"]
        os.execv(switch, [switch, *ids, *command])


def chosen_user(mount_points: Iterable[Path]) -> int:
    """The image's user with the strongest claim. Of equal claims, that of the lower id wins."""
    known = {DEFAULT_USER, *OTHER_USERS}
    claims = [(claim, user) for point in mount_points for claim, user in _claims(point) if user in known]
    return min(claims)[1] if claims else DEFAULT_USER


def _claims(point: Path) -> Iterator[tuple[Claim, int]]:
    for path, status in islice(_entries(point), _MOST_ENTRIES):
        if path.name in NODE_FILES:
            yield Claim.NODE_DATA, status.st_uid
        elif not status.st_mode & S_IROTH:
            yield Claim.PRIVATE, status.st_uid
        elif path == point and S_ISDIR(status.st_mode):
            if not status.st_mode & S_IWOTH and not is_read_only(point):
                yield Claim.MOUNTED_FOLDER, status.st_uid


def _entries(point: Path) -> Iterator[tuple[Path, os.stat_result]]:
    """The files and folders of a mount, the upper ones first. A node's file stands for its whole folder."""
    pending = deque([point])
    while pending:
        path = pending.popleft()
        with suppress(OSError):
            yield path, (status := path.lstat())
            if S_ISDIR(status.st_mode):
                of_node = [path / name for name in NODE_FILES if os.path.exists(path / name)]
                pending.extend(of_node or islice(path.iterdir(), _MOST_ENTRIES))


def _may_switch(switches: Path) -> bool:
    """False under `no-new-privileges`. The node's refusal of a directory then names the user to set."""
    if not os.access(switches, os.X_OK) or posix.os.statvfs(switches).f_flag & posix.os.ST_NOSUID:
        return False
    return "NoNewPrivs:\t1" not in Path("/proc/self/status").read_text()
