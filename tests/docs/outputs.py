"""The outputs that the guides show in `console` blocks. With WRITE_OUTPUTS=1, their test rewrites them.

Ids, times, sizes and the places of replicas differ in each run. So two outputs are alike if their lines
match after such values are masked, and a page is rewritten only where they are not.
"""

import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.docs.command_lines import is_call

IS_WRITING = os.environ.get("WRITE_OUTPUTS") == "1"

_BLOCK = re.compile(r"(?<=^```console\n).*?(?=^```$)", re.MULTILINE | re.DOTALL)
_COMMAND = re.compile(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", re.MULTILINE)
_ID = r"(?<![\w-])[\w-]{22}(?![\w-])"
_QUANTITY = r"<?\d[\d.,:-]*(?: ?(?:[KMGT]?i?B|ms|min|[smhd])\b)?"
_TIME = re.compile(rf"{_QUANTITY} ago|just now|\bnow\b")
_VARYING = re.compile(rf"{_ID}|{_QUANTITY}|(?<= )-(?= |$)", re.MULTILINE)


def shape(output: str) -> set[str]:
    """The lines of an output, without what differs between runs."""
    masked = _VARYING.sub("#", _TIME.sub("#", output))
    return {" ".join(line.split()) for line in re.sub(r"#(?:[ ,]*#)+", "#", masked).splitlines()}


def as_shown(printed: str, addresses: Mapping[str, str]) -> str:
    """What stays on a screen, with the addresses of the page in place of those of the test."""
    lines = (line.rpartition("\x1b[K")[2].rstrip() for line in printed.split("\n"))
    text = "\n".join(lines).strip("\n")
    for real, written in addresses.items():
        text = text.replace(real, written)
    return f"{text}\n" if text else ""


def with_outputs(page: str, outputs: Sequence[str]) -> str:
    """The page's text with these outputs below its shown commands, where the old ones are not alike."""
    remaining = iter(outputs)

    def renewed(found: re.Match[str]) -> str:
        command, old = found.groups()
        new = next(remaining) if is_call(command) else old
        return found[0] if shape(new) == shape(old) else f"$ {command}\n{new}"

    return _BLOCK.sub(lambda block: _COMMAND.sub(renewed, block[0]), page)


def check_outputs(page: Path, outputs: Sequence[str]) -> None:
    """Assert that the page shows these outputs, or write them."""
    text = page.read_text(encoding="utf-8")
    if IS_WRITING:
        page.write_text(with_outputs(text, outputs), encoding="utf-8")
    else:
        assert text == with_outputs(text, outputs), "run make generate"
