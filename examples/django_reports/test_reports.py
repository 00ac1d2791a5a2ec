import os
import subprocess
import sys
from pathlib import Path

from kraft.testing import Cluster

MANAGE = [sys.executable, str(Path(__file__).with_name("reports.py"))]


def test_an_order_is_added_up_and_its_customer_is_reminded(kafka: Cluster, tmp_path: Path) -> None:
    environment = {**os.environ, "BOOTSTRAP_SERVERS": kafka.bootstrap_servers}
    order = [*MANAGE, "shell", "--verbosity=0", "--command", "import reports; reports.order()"]
    subprocess.check_call([*MANAGE, "migrate"], cwd=tmp_path, env=environment)
    with subprocess.Popen([*MANAGE, "kraft_worker"], cwd=tmp_path, env=environment) as worker:
        try:
            output = subprocess.check_output(order, cwd=tmp_path, env=environment, timeout=200)
        finally:
            worker.terminate()
    assert output == b"16.49\nreminded Ada\n"
