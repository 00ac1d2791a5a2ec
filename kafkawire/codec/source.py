"""Collects the Python source of one codec function, and compiles it.

The source is derived from declarations alone. No byte of a message becomes code.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

from kafkawire.codec.layouts import Layout

ITEMS_PER_STEP: Final = 16
"""Array items or tagged fields between two yields of a stepped function."""


class FunctionSource:
    """The body of a function that codes `layout`. A `stepped` function is a generator."""

    def __init__(self, layout: Layout, stepped: bool) -> None:
        self.layout = layout
        self.stepped = stepped
        self._lines: list[str] = []
        self._depth = 1
        self._globals: dict[str, Any] = {}
        if stepped:
            self.line("yield")

    def line(self, code: str) -> None:
        """Append a statement."""
        self._lines.append("    " * self._depth + code)

    @contextmanager
    def block(self, head: str) -> Iterator[None]:
        """Indent the statements of this context below `head`."""
        self.line(f"{head}:")
        self._depth += 1
        yield
        self._depth -= 1

    def step(self, counter: str) -> None:
        """In a stepped function, yield at every ITEMS_PER_STEP-th value of a loop's counter."""
        if self.stepped:
            self.line(f"if {counter} % {ITEMS_PER_STEP} == {ITEMS_PER_STEP - 1}: yield")

    def name(self, value: object) -> str:
        """Make a value available to the function, and return its name there."""
        name = f"_{len(self._globals)}"
        self._globals[name] = value
        return name

    def compile(self, name: str, parameters: str) -> Callable[..., Any]:
        """Compile the function."""
        source = "\n".join([f"def {name}({parameters}):", *(self._lines or ["    pass"])])
        exec(compile(source, f"<{self.layout.struct.__qualname__}>", "exec"), self._globals)
        function: Callable[..., Any] = self._globals[name]
        return function
