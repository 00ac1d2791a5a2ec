"""`sasl.kerberos.principal.to.local.rules`: turns a Kerberos principal into a user name.

The rules mean what they mean to Kafka's `KerberosShortNamer`. A rule that would fail there at each login is
refused here at once.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from kraft.server.security.java_patterns import Substitution, compile_java, in_case

RULES: Final = "sasl.kerberos.principal.to.local.rules"

_RULE: Final = re.compile(
    r"RULE:\[(?P<count>[0-9]{1,9}):(?P<format>[^]]*)](?:\((?P<filter>[^)]*)\))?"
    r"(?:s/(?P<from>[^/]*)/(?P<to>[^/]*)/(?P<all>g)?)?/?(?P<case>[LU]?)"
)
_PARAMETER: Final = re.compile(r"\$([0-9]*)")
# The library writes a `/` or `@` within a component with a backslash. `ann\/x` must not pass for `ann/x`.
_PRINCIPAL: Final = re.compile(r"([^/@\\]*)(?:/([^/@\\]*))?@([^/@\\]*)")


class _Rule(NamedTuple):
    """`RULE:[components:format](filter)s/from/to/g/L`."""

    components: int
    format: str
    filter: re.Pattern[str] | None
    substitution: Substitution | None
    replaces_all: bool
    case: str

    def apply(self, parameters: Sequence[str]) -> str | None:
        """The result for the realm and the components, or None if the rule does not apply."""
        if len(parameters) - 1 != self.components:
            return None
        text = _PARAMETER.sub(lambda found: parameters[int(found[1])], self.format)
        if self.filter is not None and not self.filter.fullmatch(text):
            return None
        if self.substitution is not None:
            text = self.substitution.apply(text, replaces_all=self.replaces_all)
        return in_case(text, self.case)


class LocalNames:
    """Parsed rules. The constructor raises ValueError."""

    def __init__(self, rules: Iterable[str], default_realm: str | None) -> None:
        self._rules = [None if text == "DEFAULT" else _parsed(text) for text in rules]
        """None is `DEFAULT`."""
        self._default_realm = default_realm

    @property
    def maps_nobody(self) -> bool:
        """Whether there is no rule, or only `DEFAULT` without a default realm."""
        return not any(self._rules) and not (self._rules and self._default_realm)

    def user_of(self, principal: str) -> str:
        """The user name by the first rule that applies. Raises ValueError."""
        found = _PRINCIPAL.fullmatch(principal)
        if found is None:
            raise ValueError("the principal is neither name@REALM nor name/host@REALM")
        name, host, realm = found.groups()
        parameters = (realm, name) if host is None else (realm, name, host)
        # Only in the default realm: `admin` of a trusted realm is somebody else than our `admin`.
        by_default = name if realm == self._default_realm else None
        for rule in self._rules:
            user: str | None = by_default if rule is None else rule.apply(parameters)
            if user is None:
                continue
            if not user or "/" in user or "@" in user:
                raise ValueError(f"{RULES} gives {user!r}, and a user name may not be empty or have / or @")
            return user
        raise ValueError(f"no rule of {RULES} applies to the principal")


def _parsed(text: str) -> _Rule:
    found = _RULE.fullmatch(text)
    if found is None:
        raise ValueError(
            f"{text!r} in {RULES} is not a rule. Write RULE:[1:$1@$0](.*@REALM)s/@.*// or DEFAULT. "
            "A comma ends a rule, even within a pattern"
        )
    components = int(found["count"])
    if any(not number or int(number) > components for number in _PARAMETER.findall(found["format"])):
        raise ValueError(f"{text!r} in {RULES} names a missing component. Use $0 to ${components}")
    return _Rule(
        components,
        found["format"],
        None if found["filter"] is None else compile_java(found["filter"]),
        None if found["from"] is None else Substitution.parse(found["from"], found["to"], is_strict=True),
        bool(found["all"]),
        found["case"],
    )
