"""Reads the files that a client's settings name: properties, certificates and keys."""

import os

from kraft.client.errors import SettingsError

MAX_FILE_BYTES = 4 << 20


def read_setting_file(path: str | os.PathLike[str]) -> bytes:
    """Return a file's content. Raises SettingsError."""
    name = os.fspath(path)
    is_content = "\n" in name or "\0" in name or "-----BEGIN " in name
    if is_content:  # the text may be a private key, which no message may show
        raise SettingsError("a location holds a file's content instead of a path. Pass the file's path.")
    try:
        with open(name, "rb") as file:
            data = file.read(MAX_FILE_BYTES + 1)
    except OSError as error:
        raise SettingsError(
            f"cannot read {name}: {error.strerror}. Check the path and its permissions."
        ) from None
    if len(data) > MAX_FILE_BYTES:
        raise SettingsError(f"cannot read {name}: the file is larger than 4 MiB. Check the path.")
    return data
