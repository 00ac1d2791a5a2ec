"""Fits the advice of operations to a page, which has no command line."""

import re
from typing import Final

_SENTENCE_END: Final = re.compile(r"(?<=[.?]) (?=[A-Z`])")
_COMMAND: Final = re.compile(r"`[^`]*`")
_FLAG: Final = re.compile(r"(?<!\S)--[a-z]")


def without_flags(advice: str) -> str:
    """Leave out each sentence that asks for a flag. A whole command in backticks stays."""
    sentences = _SENTENCE_END.split(advice)
    return " ".join(sentence for sentence in sentences if not _FLAG.search(_COMMAND.sub("", sentence)))
