"""A controller without a quorum, which commits its records immediately.

For tests and simulations that need metadata but not its replication.
"""

from collections.abc import Callable, Sequence

from metadata.controller.commands.all_commands import Command, Reply, Tick
from metadata.controller.controller import Controller, Deciding
from metadata.controller.decision import ControllerConfig, RandomSource
from metadata.controller.invariants import violations
from metadata.image import EMPTY_IMAGE, MetadataImage
from metadata.records import MetadataRecord
from metadata.replay import replay

OnImage = Callable[[MetadataImage, MetadataImage], None]


def _ignore(old: MetadataImage, new: MetadataImage) -> None:
    del old, new


class InstantController:
    """Decides commands, and applies their records to its own image.

    `observe(old, new)` is called after each change from the first command on. `log` has every record since
    the start.
    """

    def __init__(
        self, config: ControllerConfig, random: RandomSource, now: float = 0.0, observe: OnImage = _ignore
    ) -> None:
        self.image: MetadataImage = EMPTY_IMAGE
        self.log: list[MetadataRecord] = []
        self.config = config
        self._random = random
        self._observe: OnImage = _ignore
        self._term = 0
        self.take_over(now)
        self._observe = observe

    def take_over(self, now: float) -> None:
        """Fail over to a new controller with `config`. Only the image carries over."""
        self._term += 1
        self._controller = Controller(self.config, self.image, self._term, now, self._random)
        self._carry_out(self._controller.begin(self.image))

    def ask(self, command: Command, now: float, now_ms: int = 0) -> Reply:
        """Decide and commit. Raises KafkaError like the controller."""
        return self._carry_out(self._controller.decide(self.image, command, now, now_ms))

    def _carry_out(self, deciding: Deciding) -> Reply:
        while True:
            before = self.image
            records = deciding.step(self.image)
            self.commit(records)
            for violation in violations(before, records, self.image):
                raise AssertionError(f"violated invariant: {violation}")
            if deciding.reply is not None:
                return deciding.reply

    def tick(self, now: float, now_ms: int = 0) -> None:
        """Let the controller handle expired deadlines."""
        self.ask(Tick(), now, now_ms)

    def was_paused(self, now: float, paused: float) -> None:
        """Report that the controller was paused until `now`."""
        self._controller.was_paused(now, paused)

    def next_deadline(self, now: float) -> float:
        """When to call `tick` next."""
        return self._controller.next_deadline(now)

    def commit(self, records: Sequence[MetadataRecord]) -> None:
        """Commit arbitrary records."""
        if not records:
            return
        old = self.image
        self.image = replay(old, records, old.next_offset)
        self.log += records
        self._observe(old, self.image)
