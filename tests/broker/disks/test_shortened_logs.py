"""Each way in which a log can lack records at a start is reported, even by a later process."""

from uuid import UUID

import pytest
from msgspec.structs import replace

from kraft.server.broker.disks.shortened_logs import ShortenedLogs
from logstore.steps import run
from metadata.controller.commands.all_commands import ShortenedLog
from tests.rotten_logs import SMALL, WITH_ENTRIES, Replica, append

TOPIC = UUID(int=7)
COUNT = 4


def restarted(loss: str) -> Replica:
    """A log with `COUNT` synced batches, after a kill and this loss."""
    config = WITH_ENTRIES if loss == "last batch" else SMALL
    replica = Replica(replace(config, segment_bytes=1 << 20))
    for _ in range(COUNT):
        append(replica.log, 0, 0)
    size = replica.log.size // COUNT
    (path,) = replica.segments()
    replica.log.sync()
    replica.storage.kill()
    match loss:
        case "torn write":
            replica.storage.open(path).write_at(COUNT * size, b"torn")
        case "hole":
            replica.storage.flip_bit(path, 8 * (size + 70))
        case "last batch":
            replica.storage.flip_bit(path, 8 * (COUNT * size - 1))
    replica.log = replica.open(recovery_point=COUNT)
    return replica


@pytest.mark.parametrize("loss", ["torn write", "hole", "last batch", "none"])
def test_a_loss_is_reported_until_the_controllers_know_of_it(loss: str) -> None:
    replica = restarted(loss)
    expected = () if loss == "none" else (ShortenedLog(TOPIC, 0, False),)
    ShortenedLogs(replica.storage).mark(replica.log, COUNT)

    intact = restarted("none").log  # of the same name, as after a repair
    for reported in (expected, ()):
        shortened = ShortenedLogs(replica.storage)
        shortened.note(TOPIC, 0, intact, COUNT)
        assert (shortened.take(), shortened.take()) == (reported, ())
        run(shortened.forget_steps())


def test_a_log_that_ends_below_its_recovery_point_is_reported() -> None:
    replica = Replica()
    shortened = ShortenedLogs(replica.storage)
    shortened.note(TOPIC, 0, replica.log, 1)
    assert shortened.take() == (ShortenedLog(TOPIC, 0, True),)
