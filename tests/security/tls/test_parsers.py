"""Distinguished names, mapping rules and JKS: Java's recorded answers, and seeded properties."""

import contextlib
import json
import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kraft.client.errors import SettingsError
from kraft.client.security.jks import parse_jks, private_key
from kraft.client.security.stores import key_store_as_pem, trust_store_as_pem
from kraft.server.security.tls.mapping_rules import MappingRules
from kraft.server.security.tls.names import subject_of
from tests.example_counts import scaled
from tests.security.tls.support import JAVA, KEY_PASSWORD, STORE_PASSWORD

ANSWERS = json.loads((JAVA / "answers.json").read_text())
STORE = (JAVA / "node.jks").read_bytes()
RULE_PARTS = (
    "RULE:",
    "DEFAULT",
    "CN=",
    "(.*)",
    "(?<a>",
    "${a}",
    "\\Q",
    "\\p{Lower}",
    *"/,\\$()[]^*+?{}012 LUx",
)
SEEDED = settings(max_examples=scaled(150), derandomize=True, deadline=None)


def certificate_with(name: bytes) -> bytes:
    """As much of a certificate as leads to its subject."""
    content = bytes.fromhex("a003020102 020101 3000 3000 3000") + name
    for _ in range(2):
        content = b"\x30\x82" + len(content).to_bytes(2) + content
    return content


def user_of(rules: str, name: str) -> str | None:
    with contextlib.suppress(ValueError):
        return MappingRules(rules).user_of(name)
    return None


def test_names_are_printed_as_java_prints_them() -> None:
    assert {each: subject_of(certificate_with(bytes.fromhex(each))) for each in ANSWERS["names"]} == ANSWERS[
        "names"
    ]


def test_names_that_java_would_garble_stay_apart() -> None:
    names = [bytes.fromhex(f"300c310a300806035504031401{letter}") for letter in ("e4", "f6")]
    assert [subject_of(certificate_with(each)) for each in names] == ["CN=ä", "CN=ö"]


def test_a_name_in_utf_16_does_not_pass_for_the_name_with_the_same_bytes() -> None:
    name = bytes.fromhex("300f310d300b06035504031e04") + b"root"
    assert subject_of(certificate_with(name)) == "CN=\u726f\u6f74"


@pytest.mark.parametrize("rules", ANSWERS["rules"])
def test_rules_give_the_users_that_kafka_gives(rules: str) -> None:
    assert {name: user_of(rules, name) for name in ANSWERS["rules"][rules]} == ANSWERS["rules"][rules]


def test_a_rule_without_groups_cannot_give_all_users_one_name() -> None:
    with pytest.raises(ValueError, match="names no group"):
        MappingRules("RULE:CN=.*/$1/")


@pytest.mark.parametrize("pattern", ["[a-z&&[^b]]", "[a[b]]", r"\p{IsLatin}", r"\h", "a{,2}"])
def test_a_pattern_that_python_would_misread_is_refused(pattern: str) -> None:
    with pytest.raises(ValueError, match="cannot be used"):
        MappingRules(f"RULE:{pattern}/x/")


@SEEDED
@given(st.lists(st.sampled_from(RULE_PARTS), max_size=12).map("".join), st.text(max_size=12))
def test_any_text_is_rules_or_gets_one_line(text: str, name: str) -> None:
    try:
        rules = MappingRules(f"DEFAULT,RULE:{text}"), MappingRules(f"RULE:{text},DEFAULT")
    except ValueError as error:
        reason = str(error)
    else:
        reason = ""
        assert rules[0].user_of(name) == name
        assert isinstance(rules[1].user_of(name), str | None)
    assert "\n" not in reason


@SEEDED
@given(
    st.text(st.characters(min_codepoint=32, max_codepoint=0x2000), min_size=1),
    st.sampled_from(["", "L", "U"]),
)
def test_any_name_can_be_written_into_a_rule(name: str, case: str) -> None:
    pattern = re.escape(name).replace("/", "\\/")
    expected = {"": str, "L": str.lower, "U": str.upper}[case](f"{name}@shop")
    assert MappingRules(f"RULE:CN=({pattern})/$1@shop/{case}").user_of(f"CN={name}") == expected


@SEEDED
@given(st.integers(0, len(STORE) - 1), st.integers(1, 255), st.booleans())
def test_the_password_reveals_any_damage(position: int, change: int, is_cut: bool) -> None:
    rest = b"" if is_cut else bytes([STORE[position] ^ change]) + STORE[position + 1 :]
    with pytest.raises(ValueError, match=r"^[\w ,.]+$"):
        parse_jks(STORE[:position] + rest, STORE_PASSWORD)


@SEEDED
@given(st.integers(4, len(STORE)), st.integers(0, 8), st.binary(max_size=8))
def test_without_a_password_damage_never_yields_another_key(start: int, size: int, inserted: bytes) -> None:
    damaged = STORE[:start] + inserted + STORE[start + size :]
    (entry,) = parse_jks(STORE, None).keys
    with contextlib.suppress(SettingsError):
        assert "PRIVATE" not in trust_store_as_pem(damaged, "store", None)
        key_store_as_pem(damaged, "store", None, KEY_PASSWORD)
        assert private_key(parse_jks(damaged, None).keys[0], KEY_PASSWORD) == private_key(entry, KEY_PASSWORD)
