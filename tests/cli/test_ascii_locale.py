"""A locale without a name's characters gets escapes."""

import io
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from cli.frame.connection import ConnectionOptions
from cli.frame.invocation import Invocation
from cli.terminal.documents import OutputFormat
from cli.terminal.streams import Terminal


@pytest.mark.parametrize("output", [OutputFormat.JSON, OutputFormat.YAML])
def test_a_document_keeps_its_meaning(output: OutputFormat) -> None:
    out = io.TextIOWrapper(io.BytesIO(), "ascii", "backslashreplace")
    Invocation(Terminal(out, io.StringIO(), io.StringIO()), ConnectionOptions(), output).show(
        ["z\u00fcrich"], list
    )
    assert (json.loads if output is OutputFormat.JSON else yaml.safe_load)(out.buffer.getvalue()) == [
        "z\u00fcrich"
    ]


@pytest.mark.cluster
def test_configs_show_escapes_an_accent(tmp_path: Path) -> None:
    file = tmp_path / "server.properties"
    file.write_text("node.id=1\nbroker.rack=z\u00fcrich\n", "utf-8")
    strict = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0", "PYTHONIOENCODING": ""}
    inherited = {key: value for key, value in os.environ.items() if not key.startswith("KRAFT_")}
    command = [sys.executable, "-m", "kraft", "configs", "show", str(file)]
    done = subprocess.run(command, env=inherited | strict, capture_output=True, check=True)
    assert rb"broker.rack=z\xfcrich" in done.stdout
