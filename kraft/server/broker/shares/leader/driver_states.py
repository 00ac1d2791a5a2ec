"""Decides when the leader of a share partition reads and writes the stored state.

Theory of operation
-------------------

A `SharePartitionDriver` reads the stored state once, and then writes its changes. One read or write is in
flight at a time. The driver reports an `Event`, and `TRANSITIONS` gives the next state:

    UNLOADED -- BEGAN --> LOADING -- SUCCEEDED --> LOADED ---- BEGAN ----> WRITING
       ^                     |                      ^  ^                    |  |
       |                   FAILED                   |  +---- SUCCEEDED -----+  FAILED
       |                     v                      |                          v
       +- BACKOFF_ENDED - LOAD_BACKOFF              +---- BACKOFF_ENDED ---- WRITE_BACKOFF

In the three states on the right, the driver has its core, and members acquire and acknowledge records. A
write begins only in LOADED. Acknowledgements that arrive in the other two states share the next write.

Every state may end in CLOSED, which is final. A driver closes when its leader epoch or its state epoch ends,
or when no share session names the share partition and the stored state has everything.
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final

from logstore.invariants import violated


class State(Enum):
    """What a driver does with the stored state."""

    UNLOADED = auto()
    LOADING = auto()
    LOAD_BACKOFF = auto()
    LOADED = auto()
    WRITING = auto()
    WRITE_BACKOFF = auto()
    CLOSED = auto()


class Event(Enum):
    """What has happened to a read or write, or to the driver."""

    BEGAN = auto()
    SUCCEEDED = auto()
    FAILED = auto()
    BACKOFF_ENDED = auto()
    ENDED = auto()


TRANSITIONS: Final[Mapping[tuple[State, Event], State]] = {
    (State.UNLOADED, Event.BEGAN): State.LOADING,
    (State.LOADING, Event.SUCCEEDED): State.LOADED,
    (State.LOADING, Event.FAILED): State.LOAD_BACKOFF,
    (State.LOAD_BACKOFF, Event.BACKOFF_ENDED): State.UNLOADED,
    (State.LOADED, Event.BEGAN): State.WRITING,
    (State.WRITING, Event.SUCCEEDED): State.LOADED,
    (State.WRITING, Event.FAILED): State.WRITE_BACKOFF,
    (State.WRITE_BACKOFF, Event.BACKOFF_ENDED): State.LOADED,
    **{(state, Event.ENDED): State.CLOSED for state in State},
    **{(State.CLOSED, event): State.CLOSED for event in Event},
}


def next_state(state: State, event: Event) -> State:
    """The state after the event. Only a bug causes an event that the table lacks."""
    following = TRANSITIONS.get((state, event))
    if following is None:
        violated("a share partition follows its transitions", state=state.name, event=event.name)
    return following
