from pathlib import Path
from typing import Any

import nbformat
import pytest
from nbclient import NotebookClient

from kraft.testing import Cluster

WITH_AWAIT = [
    'k = await kraft.connect(os.environ["BOOTSTRAP_SERVERS"])',
    'records = await k.topic("rides", value=Ride).read(group="notebook").open()',
    "(await anext(records)).value",
    "(await anext(records)).value",
    "await records.close()\nawait k.close()",
]
"""More cells, in which the asynchronous client continues where the notebook has committed."""


def test_the_notebook_runs(kafka: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BOOTSTRAP_SERVERS", kafka.bootstrap_servers)
    for name in ("IPYTHONDIR", "JUPYTER_DATA_DIR", "JUPYTER_RUNTIME_DIR"):
        monkeypatch.setenv(name, str(tmp_path))
    formats: Any = nbformat
    notebook = formats.read(Path(__file__).with_name("rides.ipynb"), as_version=4)
    notebook.cells += map(formats.v4.new_code_cell, WITH_AWAIT)

    client = NotebookClient(notebook, timeout=120, startup_timeout=120)
    # Jupyter picks TCP ports before the kernel starts, and another process may take one meanwhile.
    kernel: Any = client.create_kernel_manager()
    kernel.transport = "ipc"
    kernel.ip = "kernel"
    monkeypatch.chdir(tmp_path)  # the path of a socket must be short
    client.execute()

    outputs = [output for cell in notebook.cells for output in cell.get("outputs", ())]
    assert [each["data"]["text/plain"] for each in outputs if "data" in each] == [
        "6",
        "Ride(city='Oslo', km=1)",
        "Ride(city='Oslo', km=2)",
        "<handler of rides, running>",
        "Ride(city='Bergen', km=12)",
        "<handler of rides, closed>",
        "Ride(city='Oslo', km=3)",
        "Ride(city='Oslo', km=4)",
    ]
