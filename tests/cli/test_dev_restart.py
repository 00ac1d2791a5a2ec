"""`dev` starts a killed node again."""

import os
import signal

import pytest

import kraft.sync
from tests.cli.dev_process import bootstrap_in, dev_cluster, pids_in

pytestmark = [pytest.mark.cluster, pytest.mark.linux]


def test_the_printed_command_starts_a_killed_node_again(tmp_path):
    with (
        dev_cluster("--brokers", "2", temporary=tmp_path) as (process, printed),
        kraft.sync.connect(bootstrap_in(printed)) as client,
    ):
        orders = client.topic("orders", value=int)
        orders.create(partitions=2, replicas=1)
        for partition in range(2):
            orders.send(partition, partition=partition)
        os.kill(pids_in(printed)[-1], signal.SIGKILL)
        assert "exited" in process.stdout.readline()
        assert process.stdout.readline().split(": ")[1] == f"kill -USR1 {process.pid}\n"
        process.send_signal(signal.SIGUSR1)
        assert "runs again" in process.stdout.readline()
        assert sorted(orders.values()) == [0, 1]
