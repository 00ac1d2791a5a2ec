"""Tools such as `help` and mock's `create_autospec` evaluate the annotations of public signatures."""

import importlib
import inspect

import pytest

PACKAGES = ("kraft", "kraft.sync", "kraft.testing", "kraft.admin.sql")


def public_functions(package):
    for name in package.__all__:
        offered = getattr(package, name)
        if inspect.isfunction(offered):
            yield offered
        elif inspect.isclass(offered):
            for method_name, method in inspect.getmembers_static(offered, inspect.isfunction):
                if not method_name.startswith("_") or method_name == "__init__":
                    yield method


@pytest.mark.parametrize("package", PACKAGES)
def test_each_public_signature_can_be_inspected(package):
    """A module needs `from __future__ import annotations` if such a signature names a late import."""
    functions = public_functions(importlib.import_module(package))
    signatures = [inspect.signature(function) for function in functions]
    assert signatures
