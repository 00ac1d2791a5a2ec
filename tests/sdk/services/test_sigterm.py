"""`exit_on_sigterm` lets a real process finish its record, commit, leave its group and exit."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import kraft
from tests.admin.support import CommandRunner
from tests.waiting import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.linux]

PROGRAM = Path(__file__).with_name("stopped_program.py")
BLOCKING = ["loop", "job", "thread", "handle", "background", "process", "queue"]
ASYNCHRONOUS = ["async loop", "async background", "async process", "async queue"]
COUNT = 5


@pytest.mark.parametrize("shape", BLOCKING + ASYNCHRONOUS)
def test_a_service_ends_after_its_record(kafka, shape):
    name = kafka.topic(partitions=1)
    with kraft.sync.connect(kafka.bootstrap_servers) as client:
        topic = client.topic(name, value=int)
        topic.send_many(range(COUNT))
        command = [sys.executable, PROGRAM, kafka.bootstrap_servers, name, shape]
        ran = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
        assert (ran.returncode, ran.stdout) == (143, "finished 0\nfinished 1\n"), ran.stderr
        assert "Traceback" not in ran.stderr

        group = CommandRunner().json("groups describe --observe 0 -b", kafka.bootstrap_servers, name)
        assert group["members"] == []
        assert group["lag"] == (COUNT if shape == "job" else COUNT - 2)  # a job has confirmed nothing


def test_only_the_main_thread_may_ask():
    client = kraft.sync.connect("localhost:1", lazy=True)
    with ThreadPoolExecutor() as threads, pytest.raises(kraft.UsageError, match="main thread"):
        threads.submit(client.exit_on_sigterm).result()
