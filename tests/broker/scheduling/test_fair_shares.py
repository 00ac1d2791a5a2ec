"""The scheduler's policy, with lanes that always have more work."""

from collections import Counter

import pytest

from kraft.server.stepping.fair_shares import (
    MAX_WEIGHT,
    OVERDUE,
    QUEUE_SHARES,
    SHARES,
    Account,
    FairShares,
    RequestQueue,
    WorkClass,
)


class Busy(Account):
    def __init__(self, cost=0.001, work_class=WorkClass.REQUESTS, queue=RequestQueue.RECORDS):
        super().__init__(work_class)
        self.cost = cost
        self.queue = queue if work_class is WorkClass.REQUESTS else None


class Loop:
    def __init__(self, *lanes):
        self.shares = FairShares()
        self.now = 0.0
        self.add(*lanes)

    def add(self, *lanes):
        for lane in lanes:
            self.shares.add(lane, self.now)

    def turn(self):
        lane = self.shares.pop(self.now)
        self.now += lane.cost
        self.shares.charge(lane, lane.cost)
        return lane

    def run(self, seconds):
        """The seconds that each lane gets."""
        used = Counter()
        end = self.now + seconds
        while self.now < end:
            self.add(lane := self.turn())
            used[lane] += lane.cost
        return used


def test_classes_get_their_shares_however_many_lanes_they_have():
    lanes = [Busy(work_class=work_class) for work_class in WorkClass if work_class is not WorkClass.REQUESTS]
    used = Loop(*lanes, *(Busy() for _ in range(1000))).run(5)
    for lane in lanes:
        assert used[lane] == pytest.approx(5 * SHARES[lane.work_class] / sum(SHARES.values()), rel=0.02)


def test_clients_get_equal_time_whatever_the_size_of_their_requests():
    small = Busy(0.0001)
    large = Busy(0.01)
    used = Loop(small, large).run(1)
    assert used[small] == pytest.approx(used[large], rel=0.03)


def test_a_rare_request_goes_ahead_of_busy_clients():
    loop = Loop(*(Busy(0.001 + number / 1e6) for number in range(300)))
    loop.shares.charge(rare := Busy(), 0.001)
    loop.run(2)
    loop.add(rare)
    assert rare in (loop.turn(), loop.turn())  # the head of the queue of records may be due


def test_a_series_of_small_requests_is_quick_beside_busy_clients_and_a_storm_of_connections():
    loop = Loop(*(Busy(0.002) for _ in range(300)))
    doctor = Busy(0.0003, queue=RequestQueue.OTHER)
    loop.run(1)
    loop.add(*(Busy(0.0002, queue=RequestQueue.URGENT) for _ in range(10)))
    began = loop.now
    for _ in range(50):
        loop.add(doctor)
        while (lane := loop.turn()) is not doctor:
            loop.add(lane if lane.cost == 0.002 else Busy(0.0002, queue=RequestQueue.URGENT))
    assert loop.now - began < 1


@pytest.mark.parametrize("crowded", RequestQueue)
def test_no_queue_starves_another(crowded):
    few = [Busy(queue=queue) for queue in RequestQueue if queue is not crowded]
    used = Loop(*(Busy(queue=crowded) for _ in range(1000)), *few).run(2)
    for lane in few:
        assert used[lane] >= 0.9 * 2 * QUEUE_SHARES[lane.queue]


@pytest.mark.parametrize("work_class", [WorkClass.REQUESTS, WorkClass.RESPONSES])
def test_idle_time_earns_no_credit(work_class):
    loop = Loop(early := Busy())
    loop.run(3)
    loop.add(late := Busy(work_class=work_class))
    used = loop.run(0.1)
    assert used[early] == pytest.approx(used[late], rel=0.1)


@pytest.mark.parametrize(("backlog", "factor"), [(0, 1), (1, MAX_WEIGHT), (100, MAX_WEIGHT)])
def test_a_backlog_raises_the_share_of_a_job_up_to_a_limit(backlog, factor):
    job = Busy(work_class=WorkClass.BACKGROUND)
    client = Busy()
    job.backlog = backlog
    used = Loop(job, client).run(2)
    assert used[job] / used[client] == pytest.approx(factor / SHARES[WorkClass.REQUESTS], rel=0.03)


def test_a_client_that_was_charged_for_a_stall_does_not_starve():
    loop = Loop(*(Busy() for _ in range(500)))
    loop.shares.charge(unlucky := Busy(), 60)
    loop.add(unlucky)
    assert unlucky in loop.run(OVERDUE + 0.01)


def test_a_client_that_was_charged_for_a_stall_pays_only_once():
    loop = Loop(*(Busy(0.002 + number / 1e6) for number in range(600)))
    loop.run(3 * OVERDUE)
    loop.shares.charge(unlucky := Busy(0.0001), 60)
    loop.add(unlucky)
    assert loop.run(5 * OVERDUE)[unlucky] > 10 * unlucky.cost


def test_a_stream_of_new_connections_does_not_starve_an_old_one():
    loop = Loop(*(Busy() for _ in range(9)))
    old = Busy()
    turns = 0
    loop.add(old)
    for _ in range(500):
        is_old = loop.turn() is old
        turns += is_old
        loop.add(old if is_old else Busy())
    assert turns >= 10
