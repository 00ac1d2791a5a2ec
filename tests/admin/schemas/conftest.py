"""Commands against the test kit's cluster, whose registry is empty for each test."""

import pytest

from tests.waiting import PATIENCE


@pytest.fixture
def cli(kafka, offline_cli, monkeypatch, tmp_path):
    monkeypatch.setenv("KRAFT_BOOTSTRAP", kafka.bootstrap_servers)
    monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
    monkeypatch.chdir(tmp_path)
    return offline_cli
