"""Parses settings key by key, and collects all mistakes and warnings."""

from collections.abc import Callable, Mapping
from functools import partial

from kraft.server.config.setting import ConfigError, Setting
from metadata.configs.types import (
    INT_MAX,
    LONG_MAX,
    Between,
    ConfigKey,
    ConfigValue,
    checked_value,
    without_credentials,
)


class SettingsReader:
    """Parses each key once. `unread` holds the settings that have not been taken."""

    def __init__(self, given: Mapping[str, Setting]) -> None:
        self.given = dict(given)
        self.unread = dict(given)
        self.warnings: list[str] = []
        self._mistakes: list[tuple[str, str]] = []
        for name, setting in given.items():
            if setting.repeats is not None:
                self.warn(name, f"also set at {setting.repeats}, and the last value wins. Remove one line")
            if setting.warning is not None:
                self.warn(name, setting.warning)

    def take[T](self, name: str, parse: Callable[[str], T], *, secret: bool = False) -> T | None:
        """The parsed value, or None if the key is not set or `parse` raises ValueError."""
        setting = self.unread.pop(name, None)
        if setting is None:
            return None
        if setting.unreadable or _has_surrogates(setting.text):
            self.refuse(name, setting.unreadable or "the value is not valid Unicode. Write it in UTF-8")
            return None
        slip = None if secret else _shell_syntax_advice(setting.text)
        try:
            value = parse(setting.text.strip())
        except ValueError as error:
            self.refuse(name, slip or str(error), "***" if secret else setting.written or setting.text)
            return None
        if slip:
            self.warn(name, slip)
        return value

    def take_or_warn[T](self, name: str, parse: Callable[[str], T]) -> T | None:
        """As `take`, for a key that the node can do without: an invalid value is only a warning."""

        def parse_or_warn(text: str) -> T | None:
            try:
                return parse(text)
            except ValueError as error:
                self.warn(name, f"the value is ignored: {error}")
                return None

        return self.take(name, parse_or_warn, secret=True)

    def take_key(self, key: ConfigKey) -> ConfigValue:
        """As `take`, by the type and limits of a key of the tables."""
        return self.take(key.name, partial(_parse_with_advice, key), secret=key.sensitive)

    def refuse(self, name: str, reason: str, value: str | None = None) -> None:
        """Record a mistake. `reason` says why, then what to do."""
        self._mistakes.append((name, self._line(name, reason, value)))

    def substitute(self, name: str, setting: Setting) -> None:
        """Replace a setting that has not been taken."""
        self.given[name] = setting
        self.unread[name] = setting

    def withhold(self, name: str, instead: str, reason: str) -> None:
        """Drop a setting whose name must not be shown, and refuse the key `instead`, once."""
        origin = self.given.pop(name).origin
        del self.unread[name]
        self.warnings = [warning for warning in self.warnings if not warning.startswith(f"{origin}: ")]
        if self.unread.pop(instead, None) is not None:
            self.refuse(instead, reason)

    def warn(self, name: str, reason: str) -> None:
        """Record a warning, in the form of a mistake."""
        self.warnings.append(self._line(name, reason))

    def valid(self, *names: str) -> bool:
        """Whether none of these keys has a mistake. Checks that depend on a wrong key would only mislead."""
        return not any(name in names for name, _ in self._mistakes)

    def finish(self) -> None:
        """Raise ConfigError if there are mistakes, in the order of the settings."""
        if self._mistakes:
            order = {name: position for position, name in enumerate(self.given)}
            self._mistakes.sort(key=lambda mistake: order.get(mistake[0], len(order)))
            raise ConfigError(*(line for _, line in self._mistakes), warnings=tuple(self.warnings))

    def _line(self, name: str, reason: str, value: str | None = None) -> str:
        origin = f"{self.given[name].origin}: " if name in self.given else ""
        subject = name if value is None else f"{name}={without_credentials(value)}"
        line = f"{origin}{subject}: {reason}{'' if reason.endswith(('.', '?')) else '.'}"
        return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in line)


def _has_surrogates(text: str) -> bool:
    """Python turns undecodable bytes of arguments and variables into surrogates."""
    return any("\ud800" <= character <= "\udfff" for character in text)


def _shell_syntax_advice(text: str) -> str | None:
    """Advice for a value that is written in the syntax of a shell."""
    if " #" in text.expandtabs():
        return "a comment cannot follow a value. Move it to a line of its own"
    return "quotes count as part of the value. Remove them" if text.startswith(("'", '"')) else None


def _parse_with_advice(key: ConfigKey, text: str) -> ConfigValue:
    try:
        return checked_value(key, text)
    except ValueError as error:
        raise ValueError(f"{error}{_valid_numbers(key)}") from None


def _valid_numbers(key: ConfigKey) -> str:
    match key.limits:
        case Between(low, high):
            return f". Use {low} or more" if high in {None, INT_MAX, LONG_MAX} else f". Use {low} to {high}"
    return ""
