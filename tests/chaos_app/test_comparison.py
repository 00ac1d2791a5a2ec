"""The clean runs teach what is compared, and a run's differences get the right name."""

import pytest

from cli.chaos_app.comparison import Expectation, Flaw, OutputRecord, has_same_records
from cli.chaos_app.errors import InconclusiveError
from cli.chaos_app.options import Compared, ComparisonOptions, Guarantee
from cli.chaos_app.wording import describe_difference, describe_rule


def invoices(*ids, **fields):
    """Even and odd ids have a key each."""
    return {"invoices": [OutputRecord(f"key-{number % 2}", {"id": number, **fields}) for number in ids]}


def totals(*pairs):
    return {"totals": [OutputRecord(key, {"total": total}) for key, total in pairs]}


def learn(*runs, **options):
    return Expectation(runs, ComparisonOptions(**options), input_size=4)


CLEAN = invoices(0, 1, 2, 3)


@pytest.mark.parametrize(
    ("ids", "guarantee", "summary"),
    [
        ((1, 3, 0, 2), Guarantee.EXACTLY_ONCE, None),
        ((0, 1, 2, 0, 1, 2, 3), Guarantee.AT_LEAST_ONCE, None),
        ((0, 1, 1, 2, 3), Guarantee.EXACTLY_ONCE, "1 of 4 records of invoices is repeated"),
        ((0, 0, 0, 3), Guarantee.EXACTLY_ONCE, "2 of 4 records of invoices are missing"),
        ((0, 1, 2, 3, 4), Guarantee.AT_LEAST_ONCE, "1 record of invoices is in no clean run"),
        ((0, 1, 2, 5), Guarantee.AT_LEAST_ONCE, "1 of 4 records of invoices is wrong"),
        ((2, 0, 1, 3), Guarantee.AT_LEAST_ONCE, "1 of 2 keys of invoices is out of order"),
    ],
)
def test_each_difference_has_its_name(ids, guarantee, summary):
    difference = learn(CLEAN, CLEAN, guarantee=guarantee).compare(invoices(*ids)).difference
    assert (difference and describe_difference(difference)) == summary


def test_samples_show_the_records():
    expectation = learn(CLEAN, CLEAN)
    assert expectation.compare(invoices(0, 1, 2)).difference.samples == ('key-1: {"id":3}',)
    assert expectation.compare(invoices(0, 1, 2, 5)).difference.samples == (
        'key-1: {"id":5} instead of {"id":3}',
    )
    assert expectation.compare(invoices(2, 0, 1, 3)).difference.samples == (
        'key-0: {"id":2} came before {"id":0}',
    )


def test_allowed_repeats_are_counted():
    assert learn(CLEAN, CLEAN).compare(invoices(0, 1, 0, 1, 2, 3)).repeats == 2


def test_a_field_without_a_shared_value_is_ignored_and_named():
    expectation = learn(invoices(0, 1, 2, 3, meta=[{"at": 1}]), invoices(0, 1, 2, 3, meta=[{"at": 2}]))
    assert (
        describe_rule(expectation.outputs[0])
        == "4 records of invoices, in the order of each key, without meta.at"
    )
    assert expectation.compare(invoices(0, 1, 2, 3, meta=[{"at": 3}])).difference is None
    assert expectation.compare(invoices(0, 1, 2, meta=[{"at": 3}])).difference.flaw is Flaw.MISSING


def test_a_later_clean_run_reveals_a_time_in_minutes():
    early = invoices(0, 1, 2, 3, minute=1)
    late = invoices(0, 1, 2, 3, minute=2)
    assert learn(early, early).compare(late).difference.flaw is Flaw.WRONG
    assert learn(early, early, late).compare(late).difference is None


def test_records_that_only_a_random_field_tells_apart_show_nothing():
    first, second = (
        {"events": [OutputRecord(None, f"{run}-{number}") for number in range(9)]} for run in "ab"
    )
    with pytest.raises(InconclusiveError, match="nothing else tells the records of events apart"):
        learn(first, second)


def test_totals_that_depend_on_batches_are_compared_by_their_last_values():
    expectation = learn(totals(("a", 3), ("b", 5)), totals(("a", 1), ("b", 5), ("a", 3)))
    assert describe_rule(expectation.outputs[0]) == "the last values of 2 keys of totals"
    assert expectation.compare(totals(("a", 2), ("a", 3), ("b", 5))).difference is None
    wrong = expectation.compare(totals(("a", 2), ("b", 5))).difference
    assert wrong.samples == ('a: {"total":2} instead of {"total":3}',)


def test_order_counts_only_if_the_clean_runs_the_user_and_the_fault_ask_for_it():
    swapped = invoices(2, 0, 1, 3)
    assert learn(CLEAN, swapped).compare(invoices(0, 2, 3, 1)).difference is None
    assert learn(CLEAN, CLEAN, is_unordered=True).compare(swapped).difference is None
    assert learn(CLEAN, CLEAN).compare(swapped, judges_order=False).difference is None


@pytest.mark.parametrize(
    ("second", "options", "remedy"),
    [
        (invoices(0, 1), {}, "--reset"),
        (invoices(0, 1, 2, 5), {}, "--ignore id"),
        (invoices(2, 3), {"compared": Compared.ALL}, "--reset"),
    ],
)
def test_clean_runs_that_disagree_are_inconclusive(second, options, remedy):
    with pytest.raises(InconclusiveError) as raised:
        learn(CLEAN, second, **options)
    assert remedy in raised.value.remedy


def test_a_dead_letter_excuses_the_results_of_one_record():
    poison = OutputRecord(None, "poison")
    letter = OutputRecord(None, "order 3")
    clean = CLEAN | {"failed": [poison]}
    expectation = learn(clean, clean, dead_letters=("failed",))

    def flawed_output(ids, *letters):
        difference = expectation.compare(invoices(*ids) | {"failed": letters}).difference
        return difference and difference.output

    assert flawed_output((0, 1, 2), poison, letter) is None
    assert flawed_output((0, 1, 2), poison, poison) == "invoices"
    assert flawed_output((0, 1), poison, letter, letter) == "invoices"
    assert flawed_output((0, 1, 2, 3)) == "failed"


def test_equal_records_are_counted_and_named_as_a_weakness():
    twins = invoices(0, 0, 1, 2)
    expectation = learn(twins, twins)
    assert expectation.compare(invoices(0, 1, 2)).difference.flaw is Flaw.MISSING
    assert "2 have an equal twin" in describe_rule(expectation.outputs[0])


def test_the_second_clean_run_goes_on_until_it_has_all_records():
    first = invoices(0, 1, 2, at=1)
    assert not has_same_records(first, invoices(0, 1, at=2), ComparisonOptions())
    assert has_same_records(first, invoices(1, 0, 2, at=2), ComparisonOptions())
