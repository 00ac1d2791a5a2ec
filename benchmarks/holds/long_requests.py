"""Builds requests with one very long array from the declarations of the protocol."""

from typing import Any
from uuid import UUID

from kafkawire.apis import APIS, ApiKey
from kafkawire.codec.declarations import Fixed
from kafkawire.codec.layouts import Array, Layout, Nested, Scalar, WireType, layout_of
from kafkawire.messages import encode_request, request_class


def long_request(key: ApiKey, path: str, count: int, version: int | None = None, **fields: object) -> bytes:
    """A request frame with `count` distinct items in the array at `path`, such as "topics.partitions".

    The arrays above have one item. `fields` are set in every struct that has a field of that name. Other
    strings are `t0`, `t1` and so on. The default version is the newest.
    """
    version = APIS[key].max_version if version is None else version
    layout = layout_of(request_class(key), version, APIS[key].is_flexible(version))
    items = _structs(layout, 1, fields)
    (request,) = items
    names = path.split(".")
    for depth, name in enumerate(names, 1):
        array = layout.fields[name]
        parent = items[0]
        assert isinstance(array, Array), f"{name} is not an array"
        size = count if depth == len(names) else 1
        if isinstance(array.item, Nested):
            layout = array.item.layout
            items = _structs(layout, size, fields)
        else:
            items = _values(array.item, size)
        setattr(parent, name, items)
    return encode_request(key, version, 1, request)


def _structs(layout: Layout, count: int, fields: dict[str, object]) -> list[Any]:
    given = {name: value for name, value in fields.items() if name in layout.fields}
    structs = [layout.struct(**given) for _ in range(count)]
    for name, kind in layout.fields.items():
        is_index = name in ("index", "partition", "partition_index")
        if name not in given and (is_index or (isinstance(kind, Scalar) and kind.kind != "bytes")):
            for struct, value in zip(structs, _values(kind, count), strict=True):
                setattr(struct, name, value)
    return structs


def _values(kind: WireType, count: int) -> list[Any]:
    match kind:
        case Fixed():
            return list(range(count))
        case Scalar("uuid"):
            return [UUID(int=number + 2) for number in range(count)]
    return [f"t{number}" for number in range(count)]
