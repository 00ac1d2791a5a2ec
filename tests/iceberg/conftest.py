import pytest

from tests.admin.support import isolate


@pytest.fixture(autouse=True)
def own_home(monkeypatch, tmp_path):
    isolate(monkeypatch, tmp_path)
