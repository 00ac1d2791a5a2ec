"""Loads the scripts of `.ci/`, which import their neighbours."""

from pathlib import Path
from runpy import run_path

import pytest

FOLDER = Path(__file__).parents[2] / ".ci"


def names_of(script):
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(FOLDER)
        return run_path(str(FOLDER / script))
