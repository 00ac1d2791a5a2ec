"""Keeps a copy of each small file that says whose a data directory is, so that damage cannot stop a node.

`NAME.copy` has a line with a CRC-32C, and then the text of `NAME`. An intact copy counts instead of a file
that is missing, cannot be parsed, is truncated, or differs from the copy in a single character. Any other
change was made on purpose, by a node or an operator. Only a directory without both files has no identity.
"""

from collections.abc import Callable
from typing import Final

from crc32c import crc32c

from logstore.disk.storage import Storage, StorageError

COPY: Final = ".copy"


def copy_of(text: str) -> str:
    """The content of a file's copy."""
    return f"#crc32c {crc32c(text.encode())}\n{text}"


def intact_text(text: str | None, copy: str | None, parse: Callable[[str], object]) -> str | None:
    """A file's `text`, or the text in its `copy` if the file is damaged. `parse` raises ValueError.

    None stands for a missing file. The result is None only if both are missing.
    """
    if copy is None:
        return text
    text = text or ""
    copied = copy.partition("\n")[2]
    if copy != copy_of(copied):
        return text
    try:
        parse(text)
    except ValueError:
        return copied
    is_flipped = len(text) == len(copied) and sum(map(str.__ne__, text, copied, strict=True)) == 1
    is_truncated = copied.startswith(text)
    return copied if is_flipped or is_truncated else text


def read_copy(storage: Storage, path: str) -> str | None:
    """The content of a file's copy; None if the copy is missing or unreadable."""
    try:
        return storage.read_text(path + COPY)
    except StorageError:
        return None


def read_identity[T](storage: Storage, path: str, parse: Callable[[str], T]) -> T | None:
    """The parsed file or its copy; None if both are missing. Raises StorageError, ValueError."""
    text = read_identity_text(storage, path, parse)
    return None if text is None else parse(text)


def read_identity_text(storage: Storage, path: str, parse: Callable[[str], object]) -> str | None:
    """As `read_identity`, without parsing the result. Raises StorageError."""
    text = storage.read_text(path)
    # A failed read of the copy must not make the directory pass for a new one.
    copy = storage.read_text(path + COPY) if text is None else read_copy(storage, path)
    return intact_text(text, copy, parse)


def write_identity(storage: Storage, path: str, text: str) -> None:
    """Replace the file, which then has no copy until `keep_copy`. Raises StorageError."""
    is_missing = not storage.exists(path)
    if not is_missing:
        storage.remove(path + COPY)
    storage.write_text_atomically(path, text)
    if is_missing:  # not earlier: a crash must leave one of the two
        storage.remove(path + COPY)


def keep_copy(storage: Storage, path: str, parse: Callable[[str], object]) -> bool:
    """Make a file and its copy agree. Returns whether the file was repaired. Raises StorageError."""
    text = storage.read_text(path)
    copy = read_copy(storage, path)
    if not (intact := intact_text(text, copy, parse)):
        return False
    if intact != text:
        storage.write_text_atomically(path, intact)
    elif copy != copy_of(intact):
        storage.write_text_atomically(path + COPY, copy_of(intact), durable=False)
    return intact != text
