"""The rules for user names. test_beside_apache.py checks these and random cases with Kafka's code."""

import pytest

from kraft.server.security.kerberos.local_names import LocalNames
from tests.security.kerberos.rule_cases import CASES


@pytest.mark.parametrize(("rules", "principal", "user"), CASES)
def test_a_principal_gets_kafkas_user_name(rules: str, principal: str, user: str | None) -> None:
    if user is None:
        with pytest.raises(ValueError):
            LocalNames(rules.split(","), "SHOP").user_of(principal)
    else:
        assert LocalNames(rules.split(","), "SHOP").user_of(principal) == user


@pytest.mark.parametrize(
    ("rule", "principal"),
    [("RULE:[1:$1]s/.*//", "ann@SHOP"), ("RULE:[2:$2]", "ann\\/admin@SHOP"), ("DEFAULT", "ann")],
)
def test_an_empty_or_ambiguous_name_is_nobody(rule: str, principal: str) -> None:
    with pytest.raises(ValueError):
        LocalNames([rule], "SHOP").user_of(principal)


def test_default_needs_a_default_realm() -> None:
    assert LocalNames(["DEFAULT"], None).maps_nobody
    assert LocalNames([], "SHOP").maps_nobody
    assert not LocalNames(["DEFAULT", "RULE:[1:$1]"], None).maps_nobody
