import os
import subprocess
import sys
from pathlib import Path

from kraft.testing import Cluster

FOLDER = Path(__file__).parent


def test_an_invoice_is_mailed_in_the_second_attempt(kafka: Cluster) -> None:
    environment = {**os.environ, "BOOTSTRAP_SERVERS": kafka.bootstrap_servers}
    command = ["-m", "celery", "-A", "invoices", "worker", "--queues=celery,mail", "--concurrency=1"]
    with subprocess.Popen([sys.executable, *command], cwd=FOLDER, env=environment) as worker:
        try:
            output = subprocess.check_output([sys.executable, "invoices.py"], cwd=FOLDER, env=environment)
        finally:
            worker.terminate()
    assert output == b"mailed an invoice of 16.49 in attempt 2\n"
