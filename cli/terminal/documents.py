"""Writes the results of operations for programs."""

import re
from enum import StrEnum
from functools import cache
from typing import Any, Final

import msgspec

from kraft.admin.operations.safe_text import printable_json

_NUMBER: Final = r"([-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?|0o[0-7]+)$"
"""The numbers of YAML 1.2. PyYAML would leave a text like `1e3` or `089` without quotes."""


class OutputFormat(StrEnum):
    """The values of `--output`."""

    TABLE = "table"
    JSON = "json"
    YAML = "yaml"
    NAME = "name"


def as_json(value: object, *, ascii_only: bool = False) -> str:
    """An indented document that is safe to show in a terminal. `ascii_only` escapes all other characters."""
    document = printable_json(msgspec.json.format(msgspec.json.encode(value)).decode()) + "\n"
    if ascii_only and not document.isascii():
        import json

        return json.dumps(json.loads(document), indent=2) + "\n"
    return document


def as_yaml(value: object, *, ascii_only: bool = False) -> str:
    """The same data as `as_json`."""
    import yaml

    document = msgspec.json.encode(value).decode()
    return yaml.dump(
        msgspec.json.decode(document),
        Dumper=_dumper(),
        sort_keys=False,
        allow_unicode=document.isprintable() and not ascii_only,
        width=2**31 - 1,
    )


@cache
def _dumper() -> Any:
    import yaml

    dumper: Any = type("Dumper", (yaml.CSafeDumper if yaml.__with_libyaml__ else yaml.SafeDumper,), {})
    dumper.add_implicit_resolver("tag:yaml.org,2002:float", re.compile(_NUMBER), list("+-.0123456789"))
    dumper.add_representer(str, _text_node)
    return dumper


def _text_node(dumper: Any, text: str) -> Any:
    """Several lines, such as those of a schema, stay lines."""
    is_block = "\n" in text and text == text.strip()
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, "|" if is_block else None)
