"""Loads the server's packages beside an application's packages of the same names.

A wheel keeps `metadata`, `chaos` and the others in `kraft/_bundled`. A node puts that folder on its path.
A simulation cannot, because the application runs in the same process.
"""

import builtins
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import ModuleType


def redirect_server_imports() -> None:
    """Make `from metadata import x` mean `from kraft._bundled.metadata import x`, in modules of `kraft` only.

    The change lasts for the life of the process. A checkout has no `kraft/_bundled`, and is not changed.
    """
    packages = {file.parent.name for file in Path(__file__).parents[2].glob("_bundled/*/__init__.py")}
    usual = builtins.__import__

    def redirected(
        name: str,
        globals: Mapping[str, object] | None = None,  # noqa: A002 - callers may use the keywords of __import__
        locals: Mapping[str, object] | None = None,  # noqa: A002
        fromlist: Sequence[str] | None = (),
        level: int = 0,
    ) -> ModuleType:
        package = name.partition(".")[0]
        if level or package not in packages or not str((globals or {}).get("__name__")).startswith("kraft."):
            return usual(name, globals, locals, fromlist, level)
        module = usual(f"kraft._bundled.{name}", globals, locals, fromlist)
        return module if fromlist else getattr(module._bundled, package)

    if packages:
        builtins.__import__ = redirected
