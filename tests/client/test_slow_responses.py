"""Slow responses: a large response over a slow network, and a response that never completes."""

import asyncio

import pytest

from chaos.cluster.machines.loops import Simulator
from kraft.client.connections import Connection, StallTimer

PATIENCE = 3.5
PIECES = 20
PIECE = bytes(1000)


class Line(asyncio.Transport):
    """A transport stub that records when it is closed."""

    def __init__(self, simulator: Simulator) -> None:
        super().__init__()
        self._simulator = simulator
        self.closed_at: float | None = None

    def abort(self) -> None:
        self.closed_at = self._simulator.now - self._simulator.began

    def is_closing(self) -> bool:
        return self.closed_at is not None


@pytest.mark.parametrize("pieces", [0, 1, PIECES])
def test_a_response_is_waited_for_as_long_as_more_of_it_arrives(pieces: int) -> None:
    simulator = Simulator()
    line = Line(simulator)
    connection = Connection("reader")
    connection.connection_made(line)

    def receive(data: bytes) -> None:
        connection.get_buffer(-1)[: len(data)] = data
        connection.buffer_updated(len(data))

    size = (PIECES + 1) * len(PIECE)
    simulator.host.call_soon(StallTimer, connection, PATIENCE)
    for number in range(pieces):
        data = size.to_bytes(4, "big") + PIECE if number == 0 else PIECE
        simulator.call_at(simulator.began + 3 * number, receive, data)
    last = 3.0 * max(0, pieces - 1)
    simulator.run(simulator.began + last + 3 * PATIENCE)
    assert line.closed_at is not None
    assert last + PATIENCE <= line.closed_at <= last + 2 * PATIENCE
