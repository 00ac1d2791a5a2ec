"""Cuts ASN.1's DER encoding into elements."""

from typing import NamedTuple


class Element(NamedTuple):
    """A value's tag and content. `encoded` has the tag and the length too."""

    tag: int
    content: bytes
    encoded: bytes


def elements(data: bytes) -> list[Element]:
    """The elements that follow each other in `data`. Raises ValueError."""
    found = []
    start = 0
    while start < len(data):
        if start + 2 > len(data):
            raise ValueError("a DER element is incomplete")
        size = data[start + 1]
        content = start + 2
        if size & 0x80:
            content += size & 0x7F
            size = int.from_bytes(data[start + 2 : content])
        end = content + size
        if end > len(data):
            raise ValueError("a DER element is incomplete")
        found.append(Element(data[start], data[content:end], data[start:end]))
        start = end
    return found


def only_element(data: bytes) -> Element:
    """The one element that fills `data`. Raises ValueError."""
    found = elements(data)
    if len(found) != 1:
        raise ValueError("one DER element is expected")
    return found[0]
