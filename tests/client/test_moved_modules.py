"""Modules of `kraft` stay importable under their released names."""

from __future__ import annotations

import importlib
import pickle
import re
from pathlib import Path

import pytest

import kraft


def test_an_old_name_gives_the_same_module() -> None:
    old = importlib.import_module("kraft.client.producing.producer")
    new = importlib.import_module("kraft.client.producer")
    assert old is new
    assert old.__spec__ is not None
    assert old.__spec__.name == "kraft.client.producer"
    assert importlib.reload(old) is new


@pytest.mark.parametrize(
    ("old", "new"),
    [
        *kraft._MOVED.items(),
        ("kraft.operations.topics.listing", "kraft.admin.operations.topics.listing"),
        ("kraft.console.gateway.forwarding", "kraft.server.gateway.forwarding"),
        ("kraft.broker.network.turns", "kraft.server.stepping.turns"),
    ],
)
def test_every_released_path_resolves(old: str, new: str) -> None:
    assert importlib.import_module(old) is importlib.import_module(new)


def test_classes_are_the_same_under_both_names() -> None:
    from kraft.client.consuming.consumer import Consumer as Old

    from kraft.client.consumer import Consumer as New

    assert Old is New
    assert pickle.loads(pickle.dumps(New)) is Old


def test_an_unknown_module_is_still_missing() -> None:
    with pytest.raises(ModuleNotFoundError, match=r"kraft\.client\.nothing"):
        importlib.import_module("kraft.client.nothing")
    with pytest.raises(ModuleNotFoundError, match=r"operations\.nothing"):
        importlib.import_module("kraft.operations.nothing")


@pytest.mark.parametrize(
    ("module", "old", "new"),
    [
        ("control_records", "Record", "DecodedRecord"),
        ("consumer_protocol", "Reader", "FieldReader"),
        ("fetch_client", "Reader", "FieldReader"),
        ("frequent.group_traffic", "Reader", "FieldReader"),
    ],
)
def test_a_module_that_uses_a_renamed_class_keeps_the_old_name(module: str, old: str, new: str) -> None:
    names = vars(importlib.import_module(f"kafkawire.{module}"))
    assert names[old] is names[new]


def test_the_modules_that_the_manual_teaches_exist_as_files() -> None:
    """Editors and type checkers do not run import hooks."""
    root = Path(kraft.__file__).parent.parent
    pages = [root / "README.md", *root.glob("docs/**/*.md"), *root.glob("examples/**/*.py")]
    imports = re.compile(r"^\s*(?:from|import) ((?:kraft|kafkawire)(?:\.\w+)+)", re.MULTILINE)
    taught = {name for page in pages for name in imports.findall(page.read_text(encoding="utf-8"))}
    taught |= {f"kraft.client.{name}" for name in ("producer", "transactions", "consumer", "group_consumer")}
    paths = {name: root / name.replace(".", "/") for name in taught}
    assert [
        name for name, path in paths.items() if not (path.is_dir() or path.with_suffix(".py").exists())
    ] == []
