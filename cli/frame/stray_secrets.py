"""Recognizes `-X sasl.password= WORD`, in which a stray space may have made a secret an argument.

The value may also be empty on purpose, so the command runs. A failure then hides its whole reason.
Masking the word would not suffice, because errors escape, split and shorten their arguments.
"""

import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from typer import Context

SPACING_ADVICE: Final = "Write no space after =, and quote a value with spaces."
HIDDEN_REASON: Final = "the reason is hidden, because the word after -X KEY= may be a secret"
HIDDEN_ADVICE: Final = "Write no space after =. If the value is meant to be empty, put that -X last."

_EMPTY_SECRET: Final = re.compile(r"-X[^=]*(password|secret|token|config|info|key|pem)=?", re.IGNORECASE)
_SUSPECTS: Final = "kraft.suspected_secrets"


def note_suspects(ctx: Context, words: Sequence[str]) -> None:
    """Store each word that follows a secret's key without a value. Subcommands share `ctx.meta`."""
    joined = [before + word if before == "-X" else word for before, word in pairwise(["", *words])]
    ctx.meta[_SUSPECTS] = [word for before, word in pairwise(joined) if _EMPTY_SECRET.fullmatch(before)]


def has_stray_secret(ctx: Context) -> bool:
    """Whether any stored word is not a flag of the command."""
    flags = {
        flag
        for parameter in ctx.command.get_params(ctx)
        for flag in (*parameter.opts, *parameter.secondary_opts)
    }
    return any(
        not word.startswith("-") or word.partition("=")[0] not in flags
        for word in ctx.meta.get(_SUSPECTS, ())
    )
