"""The rules of the signs of life."""

from replication.backups.signs import REMEMBERED_SIGNS, ForeignSigns, OwnSigns, Sign

DAY_MS = 86_400_000


def sign(token, broker_id=1, patience_ms=3000):
    return Sign(broker_id, patience_ms, token)


def test_only_names_of_signs_count():
    assert Sign.parse(str(sign("a"))) == sign("a")
    assert Sign.parse("alive/notes.txt") is None


def test_deletion_waits_for_a_listing_and_for_the_patience_of_each_foreign_sign():
    foreign = ForeignSigns(1)
    assert not foreign.are_silent(1000)
    foreign.listed([sign("a"), sign("b", patience_ms=9000)], 0)
    assert (foreign.are_silent(8), foreign.are_silent(9)) == (False, True)
    foreign.listed([sign("c")], 9)
    assert (foreign.are_silent(11), foreign.are_silent(12)) == (False, True)


def test_a_failure_of_the_store_starts_the_wait_again():
    foreign = ForeignSigns(1)
    foreign.listed([sign("a")], 0)
    foreign.store_failed()
    foreign.listed([sign("a")], 100)
    assert (foreign.are_silent(102), foreign.are_silent(103)) == (False, True)


def test_only_a_proven_copy_is_asked_to_wait_for_the_whole_retention():
    for broker_id, patience_ms in ((1, DAY_MS), (2, 15_000)):
        foreign = ForeignSigns(1)
        for second, token in enumerate("abc"):
            assert (foreign.show_living_writer, foreign.own_patience_ms(5000, DAY_MS)) == (False, 15_000)
            foreign.listed([sign(token, broker_id)], second)
        assert (foreign.show_living_writer, foreign.own_patience_ms(5000, DAY_MS)) == (True, patience_ms)
        foreign.listed([], 3)
        assert (foreign.show_living_writer, foreign.are_silent(3)) == (False, True)


def test_a_coordinator_knows_any_number_of_its_own_signs_and_none_of_a_running_copy():
    own = OwnSigns(1, "m")
    copy = OwnSigns(1, "m")
    pairs = [(own.next(3000, "a"), copy.next(3000, "b")) for _ in range(2 * REMEMBERED_SIGNS)]
    signs = [first for first, _ in pairs]
    assert own.among({*signs, pairs[-1][1], sign("l1"), sign("n")}) == signs
