"""Tables and documents show any text literally, and the first commands load little."""

import json
import re
import subprocess
import sys

import pytest
import yaml

from cli.terminal.documents import as_json, as_yaml
from cli.terminal.tables import Fields, Heading, Styled, Table, count, render, size

ACTIVE = "\x1b[2J\x9b\x7f\r\n\u202e"


def test_columns_align_with_and_without_colours() -> None:
    rows = [
        ("注文", count(1234), size(1536), True),
        (Styled("[/a]", "bold red"), count(0.25), size(None), None),
    ]
    blocks = [Table(("name", "n", "size", "ok"), rows)]
    plain = render(blocks, styled=False)
    assert plain.splitlines() == [
        "name      n     size  ok",
        "注文  1,234  1.5 KiB  yes",
        "[/a]   0.25        -  -",
    ]
    assert re.sub(r"\x1b\[[\d;]+m", "", render(blocks, styled=True)) == plain


def test_no_block_lets_a_control_character_through() -> None:
    blocks = [
        Heading(ACTIVE),
        ACTIVE,
        [Styled(ACTIVE)],
        Fields({ACTIVE: ACTIVE}),
        Table([ACTIVE], [[ACTIVE]]),
    ]
    assert render(blocks, styled=False).split() == [r"\x1b[2J\x9b\x7f\r\n\u202e"] * 7


@pytest.mark.parametrize(("write", "read"), [(as_json, json.loads), (as_yaml, yaml.safe_load)])
def test_a_document_is_inert_and_keeps_its_values(write, read) -> None:
    value = {ACTIVE: [ACTIVE, "no", "007", "é", 2**63 - 1]}
    assert read(write(value)) == value
    assert write(value).replace("\n", "").isprintable()


@pytest.mark.cluster
@pytest.mark.parametrize(
    ("line", "unwanted"),
    [
        ("--help", r"asyncio|pydantic|cli\.commands\.\w+"),
        ("topics list --help", r"kraft\.config|kraft\.sdk\.client"),
        ("topics list --help", r"kraft\.admin\..*\.(changes|removal|retention)|.*\.create_topics"),
    ],
)
def test_a_command_loads_only_what_it_needs(line: str, unwanted: str) -> None:
    program = (
        "import sys; from cli.app import app; app(standalone_mode=False); sys.exit(' '.join(sys.modules))"
    )
    done = subprocess.run(
        [sys.executable, "-c", program, *line.split()], capture_output=True, text=True, check=False
    )
    assert done.stdout.startswith("Usage:")
    assert not [name for name in done.stderr.split() if re.fullmatch(f"rich|yaml|aiohttp|{unwanted}", name)]
