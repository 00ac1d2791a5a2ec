"""Lets the clients in a test's child processes follow the test's `Cluster.redirect`.

A child that is not forked imports the application anew, and a pool's worker may be older than the test. So a
variable with the redirections would be missing or outdated. The variable names files instead, one for each
ancestor that has loaded the test kit, and a lazy client looks at them before each call. Outside of tests,
there is no such variable and no look.
"""

import json
import os
from collections.abc import Mapping
from functools import lru_cache
from typing import cast

from kraft.sdk.settings import ClientSettings, parse_settings
from kraft.sdk.settings.keywords import SecuritySettings
from kraft.system.forks import at_fork

FOLLOWED: list[str] = []
"""The files of this process's ancestors, nearest first. Each maps addresses to the settings of a cluster."""


def replacement_of(settings: ClientSettings) -> Mapping[str, object] | None:
    """The settings of the cluster that a test has put in the place of this client's address."""
    for path in FOLLOWED:
        try:
            status = os.stat(path)
            replacements = _read(path, (status.st_ino, status.st_mtime_ns, status.st_size))
        except FileNotFoundError:  # the ancestor has redirected nothing, or has ended
            continue
        if (replacement := replacements.get(settings["bootstrap_servers"])) is not None:
            return replacement
    return None


@lru_cache(maxsize=8)
def _read(path: str, _version: object) -> dict[str, dict[str, object]]:
    with open(path, encoding="utf-8") as file:
        return cast(dict[str, dict[str, object]], json.load(file))


def with_cluster(settings: ClientSettings, of_cluster: Mapping[str, object]) -> ClientSettings:
    """A client's settings, with the address and the security settings of another cluster."""
    kept = {name: value for name, value in settings.items() if name not in SecuritySettings.__annotations__}
    return cast(ClientSettings, kept) | parse_settings(of_cluster, {})


def _find_ancestors() -> None:
    """`kraft.testing` sets the variable. A node would take a name that begins with KRAFT_ for a setting."""
    paths = os.environ.get("_KRAFT_REDIRECTIONS", "").split(os.pathsep)
    FOLLOWED[:] = (path for path in paths if path and not path.endswith(f"-{os.getpid()}.json"))


_find_ancestors()
at_fork(after_in_child=_find_ancestors)
