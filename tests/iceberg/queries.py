"""Runs the queries of `kraft sql` on a table in memory."""

import json
import tempfile
from pathlib import Path

from kafkawire.private.iceberg import OpenedTable
from kraft.iceberg.gathering import TopicRows
from kraft.iceberg.sql import Query
from tests.iceberg.test_hard_columns import Topic


class QueriedTopic(Topic):
    """The topic `t`, whose registry has any number of schemas. `warnings` are those of the last query."""

    def __init__(self, **settings):
        super().__init__(**settings)
        self.files.failure, self.files.unverified = None, set()
        self.schemas, self.warnings = [], []

    def register(self, kind, schema):
        """Returns the prefix of the schema's values."""
        self.schemas.append(
            {"schemaType": kind, "schema": schema if kind == "PROTOBUF" else json.dumps(schema)}
        )
        return len(self.schemas).to_bytes(5) + (b"\0" if kind == "PROTOBUF" else b"")

    async def exchange(self, method, path, body):
        number = int(path.partition("?")[0].rpartition("/")[2])
        return 200, json.dumps(self.schemas[number - 1] | {"id": number}).encode()

    def arrow(self, text):
        with tempfile.TemporaryDirectory() as scratch:
            query = Query(text, Path(scratch))
            query.add(("t",), TopicRows("t", OpenedTable(self.settings), self.files, self.draft()))
            result = query.run()
        self.warnings = query.warnings
        return result

    def select(self, expression):
        """The value of an expression in each row."""
        return self.arrow(f"select {expression} from t order by _offset")[0].to_pylist()
