"""Checks a bucket's URL against a node's own directories."""

import os
from collections.abc import Iterable, Mapping
from pathlib import PurePath

from kraft.server.config.reader import SettingsReader
from kraft.system.files import path_in_url
from metadata.configs.bucket_keys import STORE_URL
from metadata.configs.store_urls import StoreUrl
from metadata.configs.types import ConfigValue


def check_bucket(reader: SettingsReader, values: Mapping[str, ConfigValue], log_dirs: Iterable[str]) -> None:
    """Refuse a static URL that `check_outside` refuses."""
    if url := values.get(STORE_URL):
        try:
            check_outside(str(url), log_dirs)
        except ValueError as error:
            reader.refuse(STORE_URL, str(error))


def check_outside(url: str, log_dirs: Iterable[str]) -> None:
    """Raise ValueError if a `file://` URL and a log directory contain each other."""
    if (directory := StoreUrl.parse(url).directory) is None:
        return
    directory = os.path.abspath(path_in_url(directory))
    for log_dir in map(os.path.abspath, log_dirs):
        if PurePath(directory).is_relative_to(log_dir) or PurePath(log_dir).is_relative_to(directory):
            raise ValueError(
                f"the backup would share a directory with the logs in {log_dir}. Use another volume"
            )
