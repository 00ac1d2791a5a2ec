"""Tests that cannot run on the compiled build."""

from types import ModuleType

import pytest


def needs_source_of(module: ModuleType) -> pytest.MarkDecorator:
    """For a test that patches the module, subclasses one of its classes, or counts its bytecodes."""
    is_compiled = not str(module.__file__).endswith(".py")
    return pytest.mark.skipif(is_compiled, reason=f"needs the source of {module.__name__}")
