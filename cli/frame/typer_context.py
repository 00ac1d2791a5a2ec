"""The context of the command that runs. Typer passes it only to functions that declare a parameter for it."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

import typer

AnyContext = Any
"""The context in the methods that Typer calls. It acts as `typer.Context`, and its own class is private."""

_running: ContextVar[typer.Context] = ContextVar("running")


def running_context() -> typer.Context:
    """The context of the innermost command that runs."""
    return _running.get()


@contextmanager
def running(ctx: typer.Context) -> Iterator[None]:
    """Make `ctx` the `running_context`."""
    token = _running.set(ctx)
    try:
        yield
    finally:
        _running.reset(token)
