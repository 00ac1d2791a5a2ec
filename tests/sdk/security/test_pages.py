"""Runs the snippets that need secured listeners or a registry."""

import os
import subprocess
import sys
import time

import pytest

from tests.docs.snippets import SNIPPETS, Snippet
from tests.sdk.security.jwt import jwt
from tests.sdk.servers.apache import PASSWORD

pytestmark = [pytest.mark.apache, pytest.mark.cluster]


@pytest.mark.parametrize(
    "snippet", [each for each in SNIPPETS if each.page.stem in {"security", "schemas"}], ids=str
)
def test_a_snippet_runs(snippet: Snippet, apache_kafka, registry_url: str, name: str) -> None:
    code = snippet.code.replace("SchemaRegistry()", f"SchemaRegistry({registry_url!r})")
    code = code.replace('"orders"', repr(name))
    for port, listener in ((9092, "PLAINTEXT"), (9093, "MUTUAL"), (9094, "SASL_SSL")):
        code = code.replace(f"localhost:{port}", apache_kafka.addresses[listener])
    assert "localhost" not in code
    environment = {**os.environ, "PASSWORD": PASSWORD, "TOKEN": jwt(time.time() + 3600)}
    done = subprocess.run(
        [sys.executable, "-Werror", "-c", code],
        cwd=apache_kafka.certificates,
        env=environment,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
