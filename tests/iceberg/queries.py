"""Runs the queries of `kraft sql` on a table in memory."""

import asyncio
import json
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kafkawire.private.iceberg import OpenedTable
from kraft.iceberg.gathering import TopicRows
from kraft.iceberg.sql import Query
from kraft.iceberg.statements import QueryError
from kraft.sdk.schemas.api import RegistryApi
from tests.iceberg.test_hard_columns import Topic


class QueriedTopic(Topic):
    """The topic `t`, whose registry has any number of schemas. `warnings` are those of the last query."""

    def __init__(self, **settings):
        super().__init__(**settings)
        self.files.failure = None
        self.files.unverified = {}
        self.schemas = []
        self.warnings = []
        self.subjects = {}
        """The id of each subject's latest version. The registry fails for a subject with None."""

    def register(self, kind, schema, subject=None):
        """Returns the prefix of the schema's values."""
        self.subjects[subject] = len(self.schemas) + 1
        self.schemas.append(
            {"schemaType": kind, "schema": schema if kind == "PROTOBUF" else json.dumps(schema)}
        )
        return len(self.schemas).to_bytes(5) + (b"\0" if kind == "PROTOBUF" else b"")

    async def exchange(self, method, path, body):
        _, route, subject, *_, last = path.partition("?")[0].split("/")
        number = self.subjects.get(subject, 0) if route == "subjects" else int(last)
        if not number:
            return (500, b"") if number is None else (404, b'{"error_code": 40401}')
        return 200, json.dumps(self.schemas[number - 1] | {"id": number}).encode()

    def arrow(self, text, *, allow_incomplete=True):
        """The result. By default each doubt is a warning, so that a test sees both."""
        rows = TopicRows("t", OpenedTable(self.settings), self.files, self.draft())
        with ThreadPoolExecutor(1) as thread:  # the test's own event loop is running
            of_defaults = thread.submit(asyncio.run, rows.look_up_defaults(RegistryApi(self))).result()
        with tempfile.TemporaryDirectory() as scratch:
            query = Query(text, Path(scratch), allow_incomplete=allow_incomplete)
            query.add(("t",), rows)
            result = query.run()
        self.warnings = of_defaults + query.warnings
        return result

    def answer(self, aggregate):
        """The value of an aggregate, and the warnings."""
        return self.arrow(f"select {aggregate} from t")[0][0].as_py(), self.warnings

    def refusal(self, aggregate):
        """The error with which a query without options ends."""
        with pytest.raises(QueryError) as caught:
            self.arrow(f"select {aggregate} from t", allow_incomplete=False)
        return f"{caught.value}. {caught.value.advice}"

    def select(self, expression):
        """The value of an expression in each row."""
        return self.arrow(f"select {expression} from t order by _offset")[0].to_pylist()
