"""The read side of one connection: its buffer, and the memory that this takes from the other connections."""

from __future__ import annotations

from typing import Protocol

from kafkawire.frames import FrameReader
from kraft.broker.network.request_memory import Arrival, RequestMemory


class Owner(Protocol):
    """The connection that reads into a buffer."""

    def process_soon(self) -> None:
        """Look again what can be done with the buffer."""

    def abort(self) -> None: ...


class RequestBuffer(FrameReader):
    """Cuts requests out of a stream, within the memory that all connections have together; see `Receiver`."""

    def __init__(self, max_frame: int, memory: RequestMemory, owner: Owner) -> None:
        super().__init__(max_frame)
        self._memory = memory
        self._owner: Owner | None = owner
        self._first_capacity = self.taken = self.capacity
        """Bytes that there were at first, and are now, as far as the other connections know."""
        self._kept = 0
        """Bytes of a request that is being worked on, outside of the present buffer."""
        self.lacks_memory = False
        """Whether reading has to stop."""

    @property
    def has_changed(self) -> bool:
        """Whether `take_memory` is due."""
        # Asked for each request: attributes cost less than properties.
        return (
            self._write != self._read
            or self._capacity + self._kept != self.taken
            or (self.taken != self._first_capacity and (self._memory.is_short or self.taken > self._usual))
        )

    def take_memory(self, *, is_held: bool) -> None:
        """Take what the request that is arriving needs, or wait for it. With `is_held` that request could not
        be begun, and a large one is left to TCP."""
        if self._owner is None:
            return
        if is_held and self.buffered <= self._usual < self._capacity:
            # A fetch may wait for minutes. Later requests must not occupy a large buffer meanwhile.
            super().keep()
            self._account()
        if self._memory.is_short:
            self.give_back()
        arriving = self.arriving
        if arriving <= self._capacity:
            self._account()
            self.lacks_memory = False
        elif is_held:
            self.lacks_memory = True
        elif arriving + self._kept <= self.taken or self.may_grow(arriving):
            self.lacks_memory = False
        else:
            self._memory.wait(self)
            self.lacks_memory = True

    def _account(self) -> None:
        """Tell what the buffers take now."""
        size = self._capacity + self._kept
        if size != self.taken:
            self.taken = size
            self._memory.set(self, size - self._first_capacity)

    def may_grow(self, capacity: int) -> bool:
        size = capacity + self._kept
        if not self._memory.take(self, size - self._first_capacity):
            return False
        self.taken = size
        return True

    def keep(self) -> None:
        self._kept = self.capacity
        super().keep()

    def end_keeping(self) -> None:
        """The request that was kept is answered."""
        self._kept = 0

    def end_of_stream(self) -> None:
        """Count as full while a whole request waits. Reading then resumes, and finds the end again."""
        self.full = self.has_frame

    def progress(self) -> Arrival:
        """See `Receiver`."""
        return Arrival(0, 0) if self.lacks_memory or self._kept else Arrival(self.arriving, self.buffered)

    def give_back(self) -> None:
        """See `Receiver`."""
        if not self.buffered:
            super().give_back()
            self._account()

    def memory_is_there(self) -> None:
        """See `Receiver`."""
        if self._owner is not None:
            self._owner.process_soon()

    def abort(self) -> None:
        """See `Receiver`."""
        if self._owner is not None:
            self._owner.abort()

    def leave(self) -> None:
        """The connection is gone."""
        self._owner = None
        self._memory.leave(self)
