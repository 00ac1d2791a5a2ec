"""This version goes on with a mirror that a released version has stored."""

import json
from pathlib import Path

import pytest

from kraft.process.clock import SystemClock
from tests.formats import mirror_sample
from tests.formats.test_founded_node import unpack
from tests.formats.test_versions import WRITERS


@pytest.mark.parametrize("number", [number for number in sorted(WRITERS) if number >= 9])
async def test_a_mirror_opens_whole(number: int, tmp_path: Path) -> None:
    """The nodes' clocks are set to the sample's time, so no offset has expired."""
    unpack(number, tmp_path)
    ahead = json.loads((tmp_path / "expected.json").read_text())["mirrored at"] - SystemClock().wall_ms()
    await mirror_sample.check(
        tmp_path,
        {"log.message.timestamp.after.max.ms": str(2**63 - 1)},
        ahead,
        has_schemas=number >= 10,
        has_reset_marker=number <= 11,
    )
