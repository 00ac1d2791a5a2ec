"""The one rule for text that others have chosen: no output has an active character, only its escape."""

import re
from typing import Final

_ACTIVE: Final = re.compile(
    r"[\x00-\x1f\x7f-\x9f\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f\ufeff\ud800-\udfff]"
)
"""Control characters, marks of direction, invisible separators, and surrogates.

Joiners are allowed, because some writing systems need them.
"""


def printable(text: str, *, keep: str = "") -> str:
    r"""Write active characters as escapes, such as `\x1b` and `\n`, except those in `keep`."""
    if text.isprintable():
        return text
    return _ACTIVE.sub(lambda found: found[0] if found[0] in keep else ascii(found[0])[1:-1], text)


def printable_json(document: str) -> str:
    """Escape the active characters that JSON allows in strings. The document keeps its value."""
    return _ACTIVE.sub(lambda found: found[0] if found[0] in "\t\n" else f"\\u{ord(found[0]):04x}", document)
