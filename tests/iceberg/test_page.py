"""The readers' examples of docs/iceberg.md run as they are written."""

import re

import pytest

from tests.docs.snippets import ROOT
from tests.iceberg.lakes import running_lake

pytestmark = [
    pytest.mark.long,
    pytest.mark.cluster,
    pytest.mark.filterwarnings("ignore:Iceberg scan planning", "ignore::ResourceWarning"),
]


def test_the_examples_read_the_table(tmp_path, capsys):
    from interop.iceberg.readers import in_duckdb

    with running_lake(tmp_path) as lake:
        lake.produce(lake.topic(name="orders"), {"status": "paid"}, {"status": "paid"})
        lake.flush("orders")
        page = (ROOT / "docs/iceberg.md").read_text().replace("http://localhost:9093/iceberg", lake.url())
        blocks = dict(reversed(re.findall(r"(?s)```(\w+)\n(.*?)```", page)))  # each language's first
        exec(blocks["python"], {})
        assert re.search(r'(?s)\[\["paid","paid"\]\].*paid +. 2', capsys.readouterr().out)
        assert in_duckdb(blocks["sql"]) == [["paid", 2]]
