"""Tables of PostgreSQL with a column of each type, and random changes to their rows and definitions."""

import json
import random
import struct
from collections.abc import Callable, Sequence
from decimal import Decimal
from functools import partial
from typing import Any, Final, NamedTuple

import psycopg

SETUP: Final = """
    CREATE EXTENSION hstore; CREATE EXTENSION ltree; CREATE EXTENSION citext;
    CREATE TYPE mood AS ENUM ('sad', 'happy'); CREATE DOMAIN price AS numeric(8, 3);
    CREATE TABLE signals (id text PRIMARY KEY, type text, data text);
    SET TimeZone = 'UTC'"""


class Column(NamedTuple):
    """`samples` are texts for PostgreSQL. The expressions must give equal JSON in PostgreSQL and DuckDB."""

    kind: str
    samples: Sequence[str]
    in_postgres: str = "{}"
    in_duckdb: str = "{}"


def _large(form: Callable[[list[int]], str]) -> list[str]:
    """Values that PostgreSQL cannot compress enough to keep them in the row."""
    return [form(random.Random(seed).sample(range(10**9), 800)) for seed in range(3)]


def _array(items: Sequence[object]) -> str:
    return "{" + ",".join(map(str, items)) + "}"


def _text(kind: str, *samples: str) -> Column:
    return Column(kind, samples, "CASE WHEN {0} IS NOT NULL THEN format('%s', {0}) END")


def _time(kind: str, *samples: str) -> Column:
    return Column(kind, samples, "{}::text", "{}::varchar")


_MOMENTS: Final = (
    "2024-02-29 12:34:56.789012",
    "1969-12-31 23:59:59.5",
    "9999-12-31",
    "infinity",
    "-infinity",
)
_FLOATS: Final = ("1.5", "-0.1", "3", "1e30", "NaN", "Infinity", "-Infinity")
_MICROSECONDS: Final = ("(extract(epoch FROM {}) * 1000000)::bigint", "epoch_us({}::interval)")
COLUMNS: Final = (
    Column("boolean", ("true", "false")),
    Column("bit(1)", ("0", "1"), "{} = B'1'"),
    Column("bit(8)", ("10000001", "00000110"), "lpad(to_hex({}::int), 2, '0')", "lower(hex({}))"),
    Column("smallint", ("-32768", "7")),
    Column("bigint", ("9223372036854775807", "-9223372036854775808", "0")),
    Column("oid", ("4294967295",), "{}::bigint"),
    Column("real", _FLOATS),
    Column("double precision", _FLOATS),
    Column("numeric", ("12.345", "-0.000001", "100", "0", "12345678901234567890.5")),
    Column("numeric(50, 10)", ("1e39", "-1.0000000001"), "{}::text"),
    Column("price", ("1.25",)),
    Column("money", ("12.34", "-5"), "{}::numeric"),
    Column("char(5)", ("ab",)),
    Column("varchar(30)", ("", "2024-01-01T00:00:00Z", "NaN", 'a "ß"\n😀')),
    Column("text", ("short", *_large(str))),
    Column(
        "bytea",
        ("\\x", "\\x00ff", *_large(lambda numbers: "\\x" + struct.pack("800i", *numbers).hex())),
        "encode({}, 'hex')",
        "lower(hex({}))",
    ),
    Column("integer[]", ("{}", "{1,NULL}", *_large(_array))),
    Column("text[]", ("{}", "{a,NULL}", *_large(_array))),
    Column("numeric(5, 2)[]", ("{1.5,NULL}",)),
    Column("date[]", ("{2024-02-29}",)),
    Column(
        "hstore",
        ("a=>1", "b=>NULL", *_large(lambda numbers: f'long=>"{numbers}"')),
        "hstore_to_json({})",
        "{}::json::map(varchar, varchar)",
    ),
    _time("date", "2024-02-29", "1600-01-01", "infinity", "-infinity"),
    _time("timestamp(3)", *_MOMENTS),
    _time("timestamp", *_MOMENTS),
    _time("timestamptz", *_MOMENTS),
    Column("time(3)", ("00:00:00", "12:34:56.789", "24:00:00"), *_MICROSECONDS),
    Column("time", ("23:59:59.999999", "24:00:00"), *_MICROSECONDS),
    Column("timetz", ("12:34:56+00",), "{}::text", "replace({}, 'Z', '+00')"),
    Column("interval", ("3 days 04:05:06.5", "-1 second"), *_MICROSECONDS),
    Column("point", ("(1,2.5)",), "{0}[0] + 10 * {0}[1]", "{0}.x + 10 * {0}.y"),
    _text("json", '{"a": [1, null]}', "3"),
    _text("jsonb", '{"a": 1}', *_large(json.dumps)),
    _text("xml", "<a>1</a>"),
    _text("uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
    _text("mood", "sad", "happy"),
    _text("ltree", "a.b"),
    _text("citext", "MiXed"),
    _text("inet", "192.0.2.1"),
    _text("cidr", "192.0.2.0/24"),
    _text("macaddr", "08:00:2b:01:02:03"),
    _text("macaddr8", "08:00:2b:01:02:03:04:05"),
    _text("int4range", "[1,5)", "empty"),
    _text("int8range", "[1,)"),
    _text("numrange", "(1.5,2.5]"),
    _text("daterange", "[2024-01-01,2024-02-01)"),
    _text("tsrange", "[2024-01-01,2024-02-01)"),
    _text("tstzrange", "[2024-01-01,2024-02-01)"),
    _text("tsvector", "fat:2 cat:1"),
)
_WIDENINGS: Final = {
    "id": (Column("integer", ()), Column("bigint", ())),
    "amount": (Column("numeric(10, 2)", ("1.25", "-7")), Column("numeric(12, 4)", ("1.2345", "3"))),
    "quantity": (Column("integer", ("1", "2")), Column("bigint", ("5000000000",))),
}


class SourceTable:
    """A table with some first rows. `pending` has the remaining changes of its definition, and a TRUNCATE."""

    def __init__(self, database: psycopg.Connection[Any], name: str, chance: random.Random) -> None:
        self.name = name
        self.columns = {column: narrow for column, (narrow, _) in _WIDENINGS.items()}
        self.columns |= {f"c{number}": column for number, column in enumerate(COLUMNS)}
        self.changed_keys: set[int] = set()
        self._database = database
        self._chance = chance
        definitions = ", ".join(f"{name} {column.kind}" for name, column in self.columns.items())
        database.execute(f"CREATE TABLE {name} ({definitions}, PRIMARY KEY (id))")
        self.pending: list[Callable[[], object]] = [partial(self._widen, column) for column in _WIDENINGS]
        self.pending += [self._add_column, self._add_column, self._drop_column, self._truncate]
        chance.shuffle(self.pending)
        for _ in range(30):
            self._insert()

    def change_rows(self) -> None:
        """Run a transaction, and sometimes roll it back."""
        changes = (self._insert, self._update, self._delete, self._change_key)
        with self._database.transaction(force_rollback=self._chance.random() < 0.1):
            for change in self._chance.choices(changes, (4, 6, 1, 1), k=self._chance.randint(1, 6)):
                change()

    def mark(self, number: int) -> None:
        """Add a row by whose event a reader knows that the connector has caught up."""
        self._run(f"INSERT INTO {self.name} (id) VALUES ({number})")

    def rows(self) -> list[dict[str, Any]]:
        """The rows as JSON objects."""
        cells = ", ".join(
            f"{column.in_postgres.format(name)} AS {name}" for name, column in self.columns.items()
        )
        found = self._database.execute(
            f"SELECT to_json(found)::text FROM (SELECT {cells} FROM {self.name}) found"
        )
        return [json.loads(text, parse_float=Decimal) for (text,) in found]

    def _id(self) -> int:
        return self._chance.randrange(60)

    def _cells(self) -> dict[str, str | None]:
        return {
            name: self._chance.choice([None, *column.samples])
            for name, column in self.columns.items()
            if column.samples
        }

    def _insert(self) -> None:
        cells = {"id": self._id(), **self._cells()}
        names = ", ".join(cells)
        marks = ", ".join(["%s"] * len(cells))
        self._run(
            f"INSERT INTO {self.name} ({names}) VALUES ({marks}) ON CONFLICT DO NOTHING", *cells.values()
        )

    def _update(self) -> None:
        cells = dict(self._chance.sample(list(self._cells().items()), 8))
        assignments = ", ".join(f"{name} = %s" for name in cells)
        self._run(f"UPDATE {self.name} SET {assignments} WHERE id = {self._id()}", *cells.values())

    def _delete(self) -> None:
        self._run(f"DELETE FROM {self.name} WHERE id = {self._id()}")

    def _change_key(self) -> None:
        old = self._id()
        new = self._id()
        self.changed_keys.add(new)
        self._run(
            f"UPDATE {self.name} SET id = {new} WHERE id = {old} "
            f"AND {new} NOT IN (SELECT id FROM {self.name})"
        )

    def _widen(self, name: str) -> None:
        self.columns[name] = _WIDENINGS[name][1]
        self._run(f"ALTER TABLE {self.name} ALTER {name} TYPE {self.columns[name].kind}")

    def _add_column(self) -> None:
        name = f"added{len(self.pending)}"
        self.columns[name] = self._chance.choice(COLUMNS)
        self._run(f"ALTER TABLE {self.name} ADD {name} {self.columns[name].kind}")

    def _drop_column(self) -> None:
        del self.columns[name := f"c{self._chance.randrange(len(COLUMNS))}"]
        self._run(f"ALTER TABLE {self.name} DROP {name}")

    def _truncate(self) -> None:
        with self._database.transaction():
            self._insert()
            self._run(f"TRUNCATE {self.name}")
            for _ in range(20):
                self._insert()

    def change_silently(self) -> None:
        """Change all rows in ways for which Debezium sends no events."""
        self._run(f"ALTER TABLE {self.name} ADD filled integer DEFAULT 5")
        self._run(f"ALTER TABLE {self.name} RENAME quantity TO renamed")
        self.columns |= {"filled": Column("integer", ("6",)), "renamed": self.columns.pop("quantity")}

    def request_snapshot(self) -> None:
        """Ask Debezium to send all rows again."""
        request = json.dumps({"data-collections": [f"public.{self.name}"], "type": "blocking"})
        self._run("INSERT INTO signals VALUES (%s, 'execute-snapshot', %s)", self.name, request)

    def _run(self, statement: str, *parameters: object) -> None:
        self._database.execute(statement, parameters, prepare=False)
