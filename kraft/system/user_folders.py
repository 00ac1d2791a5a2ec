"""The folder in which the programs keep a user's lasting state."""

import os
from collections.abc import Mapping
from pathlib import Path

from kraft.system.files import HOME_VARIABLE


def state_folder(environment: Mapping[str, str]) -> Path:
    """The folder, which may not exist yet. Raises ValueError for a user without a home.

    As the XDG specification demands, a relative path is ignored: it would change with the working directory.
    """
    state = environment.get("XDG_STATE_HOME", "")
    if os.path.isabs(state):
        return Path(state, "kraft-node")
    if home := environment.get(HOME_VARIABLE):
        return Path(home, ".local/state/kraft-node")
    raise ValueError(f"{HOME_VARIABLE} is not set")
