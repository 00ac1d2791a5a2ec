"""`make test-celery` excuses a failure only for one of three reasons."""

from interop.celery.verdicts import UNEXPLAINED, known_differences, verdicts


def test_only_a_repeated_failure_of_this_broker_alone_counts() -> None:
    known = known_differences("celery")
    found = verdicts(
        {*known, "everywhere", "once", "here"},
        known,
        failing_on_redis=lambda _: {"everywhere"},
        failing_again=lambda tests: set(tests) - {"once"},
    )
    assert found.keys() == {*known, "everywhere", "once", "here"}
    assert [test for test, verdict in found.items() if verdict == UNEXPLAINED] == ["here"]
