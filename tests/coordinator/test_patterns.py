"""Clients' regular expressions mean the same as in RE2."""

import itertools
import random

import pytest
import re2

from coordinator.pattern_syntax import MAX_SIZE
from coordinator.patterns import compiled, compiling, matching
from coordinator.work import STEP_COST
from kafkawire.errors import ErrorCode, KafkaError

PIECES = r"""a b A 1 - _ . ä * + ? | ( ) (?: (?i: (?s: [ [^ ] [a-c] [\w-] [a&&b] [+--] [[:alpha:]]
^ $ { } {2} {1,} {,2} {0,2} \d \D \w \W \s \S \b \A \z \. \- \< \] \\ \Qa.\E \x61 \x{e4} \141
\pL \p{^Lu} \n \8 \e (?= ~ & #""".split()  # noqa: SIM905 - shorter
TEXTS = ["".join(each) for length in range(3) for each in itertools.product("abA1-.ä&[{<\n", repeat=length)]


def test_random_expressions_match_as_in_re2() -> None:
    chance = random.Random(1)
    options = re2.Options()
    options.log_errors = False
    for _ in range(1500):
        pattern = chance.choice(["", "", "(?i)"]) + "".join(chance.choices(PIECES, k=chance.randint(1, 4)))
        try:
            expected = list(filter(re2.compile(pattern, options).fullmatch, TEXTS))
        except re2.error:
            expected = None
        try:
            found = list(filter(compiled(pattern).fullmatch, TEXTS))
        except KafkaError:
            found = None
        assert found == expected, pattern


@pytest.mark.parametrize("pattern", [r"\Qa.b\E-\d+", r"(?P<x>a)\.(?<y>b).*", r"[\w.-]{1,249}", "(^x)|(^a.*)"])
def test_expressions_that_clients_build(pattern: str) -> None:
    assert compiled(pattern).fullmatch("a.b-12")


@pytest.mark.parametrize(
    ("pattern", "reason"),
    [
        ("missing (", "missing )"),
        ("a)|(b", "unexpected )"),
        ("a{1001}", "more than 1000 repetitions"),
        ("(a{1000}){1000}", "the expression is too large"),
        ("(?i)" + r"[\Wa]" * 20, "the expression is too large"),
        (r"\p{Nothing}", "Unicode property not found"),
    ],
)
def test_an_invalid_expression_gets_a_readable_message(pattern: str, reason: str) -> None:
    with pytest.raises(KafkaError) as refused:
        compiled(pattern)
    assert refused.value.code is ErrorCode.INVALID_REGULAR_EXPRESSION
    assert refused.value.message == f"`{pattern}` is not a valid regular expression: {reason}"


@pytest.mark.parametrize("pattern", ["(" * 32_000, "(" * 5000 + ")+" * 5000, "[" * 32_000], ids=range(3))
def test_an_error_does_not_repeat_a_long_expression(pattern: str) -> None:
    with pytest.raises(KafkaError) as refused:
        compiled(pattern)
    assert len(refused.value.message) < 400


def test_the_largest_expression_is_matched_against_topic_names_but_no_longer_ones() -> None:
    pattern = "a" * (MAX_SIZE - 28_000) + "b{1000}" * 7
    assert compiled(pattern).size == MAX_SIZE
    list(matching(pattern, ["t" * 249]))
    with pytest.raises(KafkaError, match="too large to be matched"):
        list(matching(pattern, ["t" * 32_000]))


@pytest.mark.parametrize("flags", ["", "(?i)", "x(?i)|", "((?i)x)|", "(?i)x|(?-i)"])
def test_many_alternatives_are_compiled_in_steps_and_keep_their_flags(flags: str) -> None:
    pattern = flags + "|".join(rf"(^t{number}\.(a|b).*)" for number in range(400))
    costs = list(compiling(pattern))
    assert max(costs) < STEP_COST < sum(costs)
    assert not list(compiling(pattern))
    texts = ["", *(f"{letter}{number}.b" for number in range(410) for letter in "tT")]
    options = re2.Options()
    options.never_capture = True  # RE2 takes seconds to track hundreds of groups
    expected = list(filter(re2.compile(pattern, options).fullmatch, texts))
    assert list(filter(compiled(pattern).fullmatch, texts)) == expected


@pytest.mark.parametrize("wrapper", ["(^({})$)", "((?i){})"])
@pytest.mark.parametrize("name", ["eu.orders.{}", r"eu\.orders\.{}-?.*", r"\Qeu.orders.{}\E"])
def test_a_thousand_names_in_parentheses_are_accepted(wrapper: str, name: str) -> None:
    matches = compiled(wrapper.format("|".join(map(name.format, range(10_000, 11_000))))).fullmatch
    assert matches("eu.orders.10999")
    assert not matches("eu.orders.11000")


def test_a_refusal_is_cached() -> None:
    with pytest.raises(KafkaError, match="too large"):
        compiled("." * 7000)
    with pytest.raises(KafkaError, match="too large"):
        next(compiling("." * 7000))
