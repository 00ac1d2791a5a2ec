"""Reads `--set KEY=VALUE` for all nodes, and `--set BROKER:KEY=VALUE` for one."""

import re
from collections.abc import Collection, Sequence
from typing import NamedTuple

from cli.dev.report import warn
from kraft.credentials.secret_keys import is_secret_key
from kraft.server.config import ConfigError
from kraft.server.config.sources import from_assignments


class Assignments(NamedTuple):
    """The settings for all nodes, and the settings of single brokers by the brokers' names."""

    shared: dict[str, str]
    own: dict[str, dict[str, str]]

    def of(self, broker: str) -> dict[str, str]:
        """All settings of a broker."""
        return self.shared | self.own.get(broker, {})


def read_assignments(texts: Sequence[str], brokers: Sequence[str], refused: Collection[str]) -> Assignments:
    """`brokers` has the names that may precede a key, and `refused` the keys of dev. Raises ConfigError."""
    assignments = Assignments({}, {})
    for text in texts:
        found = re.match(r"([\w.-]+):(?=[\w-]+\.[\w.-]+=|listeners=)", text)
        if found and found[1] not in brokers:
            choices = ", ".join(brokers) if len(brokers) < 10 else f"{brokers[0]} to {brokers[-1]}"
            raise ConfigError(f"--set {found[0]}…: there is no such broker. Choose from {choices}.")
        settings = assignments.own.setdefault(found[1], {}) if found else assignments.shared
        for key, setting in from_assignments([text[found.end() :] if found else text]).items():
            if key in refused:
                raise ConfigError(
                    f"--set {key}: dev sets this separately for each node. "
                    "Use --port or --data-dir, or `kraft-node run`."
                )
            if is_secret_key(key):
                warn(f"--set {key}: every user of this machine can read dev's command line.")
            settings[key] = setting.text
    return assignments
