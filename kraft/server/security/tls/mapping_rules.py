"""`ssl.principal.mapping.rules`: turns a distinguished name into a user name (KIP-371)."""

import re
from typing import Final, NamedTuple

from kraft.server.security.java_patterns import Substitution, in_case

_PART: Final = r"((?:\\.|[^\\/])*+)"
_RULE: Final = re.compile(rf"\s*+(?:(DEFAULT)|RULE:{_PART}/{_PART}/([LU]?)|)\s*+(?:,|\Z)")


class Rule(NamedTuple):
    """A substitution, and `L`, `U` or nothing."""

    substitution: Substitution
    case: str

    def apply(self, name: str) -> str | None:
        """The user name, or None if the pattern does not match the whole name."""
        if not self.substitution.pattern.fullmatch(name):
            return None
        return in_case(self.substitution.apply(name, replaces_all=True), self.case)


class MappingRules:
    """Parsed rules. The constructor raises ValueError."""

    def __init__(self, text: str) -> None:
        self._rules: list[Rule | None] = []
        """None is `DEFAULT`."""
        position = 0
        while position < len(text):
            found = _RULE.match(text, position)
            if found is None:
                raise ValueError(
                    f"{text[position:].strip()!r} is not a rule. Write RULE:pattern/replacement/ or DEFAULT"
                )
            if found[1]:
                self._rules.append(None)
            elif found[2] is not None:
                self._rules.append(Rule(Substitution.parse(found[2], found[3], is_strict=False), found[4]))
            position = found.end()

    def user_of(self, name: str) -> str | None:
        """The user name by the first rule that matches, or None."""
        for rule in self._rules:
            user = name if rule is None else rule.apply(name)
            if user is not None:
                return user
        return None
