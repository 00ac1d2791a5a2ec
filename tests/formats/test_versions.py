"""Each new stored format has a higher version number than the formats before it."""

import json
import re
import tarfile
from itertools import pairwise
from pathlib import Path

from kraft.version import __version__
from tests.releases import ADDED_SETTINGS, FORMATS, ROWS, number

HERE = Path(__file__).parent


def writer_of(sample: Path) -> str:
    """The version that wrote a sample. The samples of 0.1.0 name none."""
    with tarfile.open(sample) as packed:
        expected = packed.extractfile("expected.json")
        assert expected is not None
        return str(json.load(expected).get("version", "0.1.0"))


WRITERS = {int(re.sub(r"\D", "", path.name)): writer_of(path) for path in HERE.glob("format-*.tar.xz")}


def test_a_new_format_raises_the_version() -> None:
    since_2 = [number(WRITERS[each]) for each in sorted(WRITERS)[1:]]  # 0.1.0 had two formats
    assert all(older < newer for older, newer in pairwise(since_2))
    assert number("0.2.0") <= since_2[-1] <= number(__version__)


def test_the_table_of_formats_names_each_version() -> None:
    assert {row.format: row.version for row in reversed(ROWS) if row.format not in ADDED_SETTINGS} == WRITERS
    assert sorted(WRITERS) == FORMATS
