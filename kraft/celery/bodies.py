"""Looks into a message's body without running code that the body names."""

from __future__ import annotations

import io
import pickle
from collections.abc import Mapping
from typing import Any

from kombu.compression import decompress
from kombu.serialization import loads

_PICKLE = "application/x-python-serialize"
_HARMLESS = ("application/x-msgpack", "application/x-yaml")
"""kombu disables these formats by default, although their decoders build only plain values."""


class _Inert:
    """Stands for each class and function that a pickle names."""

    def __init__(self, *_: object, **__: object) -> None:
        pass

    def _ignore(self, *_: object) -> None:
        pass

    __call__ = __setstate__ = __setitem__ = append = extend = _ignore


class _PlainUnpickler(pickle.Unpickler):
    def find_class(self, *_: str) -> type[_Inert]:  # type: ignore[override]
        return _Inert


def peek(
    body: bytes | str, content_type: str | None, encoding: str | None, compression: str | None
) -> Mapping[str, Any]:
    """The body as a mapping. Empty if the body is something else, or has a format that kombu distrusts."""
    try:
        if compression:
            body = decompress(body, compression)
        if content_type == _PICKLE and isinstance(body, bytes):
            payload = _PlainUnpickler(io.BytesIO(body)).load()
        else:
            payload = loads(body, content_type, encoding, force=content_type in _HARMLESS)
    except Exception:  # noqa: BLE001 - a decoder may raise anything; the consumer reports a broken body
        return {}
    return payload if isinstance(payload, dict) else {}
