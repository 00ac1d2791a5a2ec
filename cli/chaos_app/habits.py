"""How the program behaves without a fault, and when it has finished. A core."""

from enum import Enum, auto
from typing import Final, NamedTuple

import msgspec

PATIENCE_SECONDS: Final = 45.0
"""The time without any progress after which a program is stuck. Kafka Streams commits every 30 s."""
_PAUSE_SECONDS: Final = 0.2
_AFTER_MATCH_SECONDS: Final = 0.5
_AFTER_COMMIT_SECONDS: Final = 1.5
_AFTER_READING_SECONDS: Final = 5.0
"""The silence that ends a run, by the best sign that the program has finished."""


class Habits(msgspec.Struct, frozen=True, kw_only=True):
    """What the first clean run has shown. `committed_topics` are the fully committed inputs."""

    writes: bool
    commits: bool
    joins_group: bool
    committed_topics: frozenset[str]
    commit_delay: float
    start_seconds: float

    @property
    def commit_seconds(self) -> float:
        """A time within which the program is sure to commit, if it may."""
        return min(PATIENCE_SECONDS, self.commit_delay * 1.25 + 1)

    @property
    def join_seconds(self) -> float:
        """A time within which a further instance is sure to read, if it may."""
        return self.start_seconds * 2 + 8


class Ending(Enum):
    """Why a run ends."""

    MATCHED = auto()
    """The outputs are right."""
    SETTLED = auto()
    """The program has finished, and the outputs differ, or nothing is expected yet."""
    STUCK = auto()


class Commits(Enum):
    """What the commits tell about the end of the program's work."""

    COMPLETE = auto()
    DUE = auto()
    """The program is known to commit, and has not reached the end."""
    POSSIBLE = auto()
    """The program is in a group, and it is not known yet whether it commits."""
    NONE = auto()


class Signs(NamedTuple):
    """The signs that a program has finished. `silence` is the time since its last progress, in seconds."""

    has_read_all: bool
    commits: Commits
    matches: bool
    silence: float

    @property
    def may_be_over(self) -> bool:
        """Whether it is worth reading the outputs."""
        return self.has_read_all and (self.commits is Commits.COMPLETE or self.silence >= _PAUSE_SECONDS)

    def ending(self) -> Ending | None:
        """Whether the run ends now.

        A correct program commits only what it has written. So once it is known to commit, no slowness can
        make its outputs look incomplete: the run waits for the commits, and only then for silence.
        """
        if not self.has_read_all:
            return self._after(PATIENCE_SECONDS, Ending.STUCK)
        if self.matches:
            silence = 0.0 if self.commits is Commits.COMPLETE else _AFTER_MATCH_SECONDS
            return self._after(silence, Ending.MATCHED)
        match self.commits:
            case Commits.COMPLETE:
                return self._after(_AFTER_COMMIT_SECONDS, Ending.SETTLED)
            case Commits.DUE:
                return self._after(PATIENCE_SECONDS, Ending.STUCK)
            case Commits.POSSIBLE:
                return self._after(PATIENCE_SECONDS, Ending.SETTLED)
            case Commits.NONE:
                return self._after(_AFTER_READING_SECONDS, Ending.SETTLED)

    def _after(self, seconds: float, ending: Ending) -> Ending | None:
        return ending if self.silence >= seconds else None
