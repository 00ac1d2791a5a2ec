"""Finds the replaced versions of rows, in a temporary DuckDB database that spills to disk.

A version is a row or a deletion. The database has the versions of a draft, and the stored rows with the same
keys. It has only digests of the keys, so that all versions are equally small and no key reaches the disk.
"""

import contextlib
import tempfile
from collections.abc import Iterable, Iterator
from typing import Any, Final

import duckdb
import pyarrow as pa

from kraft.iceberg.scratch import ScratchFolder
from kraft.iceberg.upserts.source import DELETIONS_MICROSECONDS

MEMORY_LIMIT: Final = "192MiB"
MAX_DELETIONS: Final = 1_000_000
"""How many recent deletions a table remembers."""
PLACES_PER_FILE: Final = 1 << 32
DELETION: Final = -1
"""The place of a deletion. That of a row is its file's number times PLACES_PER_FILE plus its position."""
_MAX_KEY_CHANGES: Final = 100
"""The number of successive changes of a row's key through which an unchanged value is followed."""

PLAIN_VERSIONS: Final = pa.schema(
    {"key": pa.binary(), "part": pa.int32(), "record": pa.int64(), "sent": pa.int64(), "place": pa.int64()}
)
"""`part`, `record` and `sent` are the record's partition, offset and timestamp."""
EVENT_VERSIONS: Final = pa.schema(
    [*PLAIN_VERSIONS, ("captured", pa.int64()), ("lacking", pa.list_(pa.string())), ("old_key", pa.binary())]
)
"""With Debezium's own time, the columns that an update has left out, and the key before that update."""

_TIME: Final = "coalesce(captured, sent, 0)"
_LATEST_TIME: Final = "coalesce(max(captured), max(sent), 0)"
"""A tombstone has no time of capture, and takes that of the deletion before it."""


class Versions:
    """The versions of one draft. With `are_events`, a key is the same key in all partitions."""

    def __init__(self, salt: str, *, are_events: bool) -> None:
        self._are_events = are_events
        self._schema = EVENT_VERSIONS if are_events else PLAIN_VERSIONS
        self._salt = salt[:8].encode()
        self._scratch = ScratchFolder()
        spill = self._scratch.path / "spill"
        settings: Any = {"threads": 1, "memory_limit": MEMORY_LIMIT, "temp_directory": str(spill)}
        self._database = duckdb.connect(config=settings | {"autoinstall_known_extensions": False})
        # Each join builds its hash table from its right side. The planner would take a stream for tiny.
        self._run("SET disabled_optimizers = 'join_order,build_side_probe_side'")
        self._run("SET enable_progress_bar = false")
        self._load("CREATE TABLE versions AS", [], "false", is_new=True)
        self._run("""
            CREATE TABLE announced (hash UBIGINT);
            CREATE VIEW hashes AS SELECT hash FROM versions UNION ALL FROM announced""")

    def close(self) -> None:
        """Free the memory and the temporary files."""
        self._database.close()
        self._scratch.close()

    def add_new(self, batches: Iterable[pa.RecordBatch]) -> None:
        """Add versions of the draft."""
        self._load("INSERT INTO versions", batches, "true", is_new=True)

    def add_stored(self, batches: Iterable[pa.RecordBatch]) -> None:
        """Add those of the stored rows that the new versions may concern."""
        wanted = "hash(key) IN (FROM hashes)"
        if self._are_events:
            wanted += " OR lacking IS NOT NULL"
        self._load("INSERT INTO versions", batches, wanted, is_new=False)

    def announce(self, batches: Iterable[pa.RecordBatch]) -> None:
        """Note only short hashes of new rows. That is all the work for a key that occurs once."""
        self._stream(batches, "INSERT INTO announced SELECT hash(key) FROM incoming WHERE key IS NOT NULL")

    def add_announced(self, batches: Iterable[pa.RecordBatch]) -> None:
        """Add those of the announced rows whose keys may have other versions. Call this last."""
        self._run("CREATE TABLE repeated AS SELECT hash FROM hashes GROUP BY hash HAVING count(*) > 1")
        if self._number("SELECT count(*) FROM repeated"):
            self._load("INSERT INTO versions", batches, "hash(key) IN (FROM repeated)", is_new=True)
        self._run("DROP TABLE repeated; DROP TABLE announced")

    def add_deletions(self, deletions: pa.Table) -> None:
        """Add an earlier result of `recent_deletions`."""
        self._database.register("deletions", deletions.__arrow_c_stream__())
        self._run(f"""
            INSERT INTO versions BY NAME
            SELECT * REPLACE (id::UHUGEINT AS id), {DELETION} AS place, false AS is_new FROM deletions""")

    def choose_winners(self) -> None:
        """Decide which version of each key stays: by offset within a partition, and by time between them.

        `moved` gets the versions of the keys that are in several partitions, and `spread` the latest of these
        in each partition.
        """
        self._run(f"""
            CREATE TABLE followed AS
            SELECT place, if(next_part = part, NULL, id) AS spread_id FROM (
                SELECT id, part, place, lead(part) OVER (PARTITION BY id ORDER BY part, record) AS next_part
                FROM versions)
            WHERE next_part IS NOT NULL;
            CREATE TABLE replaced AS SELECT place FROM followed WHERE spread_id IS NULL ORDER BY place;
            CREATE TABLE moved AS
            FROM versions WHERE id IN (SELECT spread_id FROM followed WHERE spread_id IS NOT NULL);
            CREATE TABLE spread AS
            SELECT *, row_number() OVER (PARTITION BY id ORDER BY time DESC, part DESC) AS rank FROM (
                SELECT id, part, arg_max(place, record) AS place,
                    {_LATEST_TIME if self._are_events else "coalesce(max(sent), 0)"} AS time
                FROM moved GROUP BY id, part)""")
        if self._are_events:
            self._run("INSERT INTO replaced SELECT place FROM spread WHERE rank > 1")

    def replaced(self) -> Iterator[tuple[int, pa.Array]]:
        """The numbers of the files with replaced rows, each with the positions of these rows."""
        files = f"SELECT DISTINCT place // {PLACES_PER_FILE} FROM replaced WHERE place <> {DELETION}"
        for (file,) in self._run(files):
            start = file * PLACES_PER_FILE
            end = (file + 1) * PLACES_PER_FILE
            in_file = f"SELECT place - {start} FROM replaced WHERE place >= {start} AND place < {end}"
            yield file, self._table(in_file)[0].combine_chunks()

    def last_spread_key(self) -> int | None:
        """The time of the newest version whose key also has a row in another partition."""
        return self._number(f"""
            SELECT max(time) FROM spread
            WHERE id IN (SELECT id FROM spread WHERE rank > 1 AND place <> {DELETION})""")

    def last_tie(self) -> int | None:
        """The latest time at which a key has changed in two partitions at once."""
        return self._number("""
            SELECT max(time) FROM spread AS winner JOIN spread AS loser USING (id, time)
            WHERE winner.rank = 1 AND winner.place <> loser.place""")

    def first_overtaken(self) -> int | None:
        """The time of the oldest new row whose key has a newer stored row in another partition."""
        return self._number(f"""
            WITH rows AS (SELECT id, part, is_new, {_TIME} AS time FROM moved WHERE place <> {DELETION})
            SELECT min(late.time) FROM (FROM rows WHERE is_new) AS late
            JOIN (FROM rows WHERE NOT is_new) AS stored USING (id)
            WHERE late.part <> stored.part AND late.time < stored.time""")

    def first_new_row(self) -> int | None:
        """The time of the oldest new row."""
        return self._number(f"SELECT min({_TIME}) FROM versions WHERE is_new AND place <> {DELETION}")

    def recent_deletions(self) -> tuple[pa.Table, int, int]:
        """The deletions to remember, the time of the newest one, and that of the newest forgotten one."""
        self._run(f"""
            CREATE TABLE deleted AS
            SELECT id, part, max(record) AS record, max(sent) AS sent, max(captured) AS captured
            FROM versions WHERE place = {DELETION} GROUP BY id, part""")
        surplus = self._number(f"SELECT {_TIME} FROM deleted ORDER BY 1 DESC LIMIT 1 OFFSET {MAX_DELETIONS}")
        newest = self._number(f"SELECT max({_TIME}) FROM deleted") or 0
        after = max(newest - DELETIONS_MICROSECONDS, surplus or 0)
        forgotten = self._number(f"SELECT max({_TIME}) FROM deleted WHERE {_TIME} <= {after}")
        kept = self._table(f"SELECT * REPLACE (id::VARCHAR AS id) FROM deleted WHERE {_TIME} > {after}")
        return kept, newest, forgotten or 0

    def find_donors(self) -> int | None:
        """For each cell that a winning row lacks, find the latest earlier version that has the cell.

        Debezium sends a change of the key as a deletion, and an insert that names the old key. The search
        then goes on before that deletion. Returns the time of the newest row with a donor in another
        partition under the same key.
        """
        self._run(f"""
            CREATE TABLE donors (target BIGINT, name VARCHAR, donor BIGINT, borrowed BIGINT);
            CREATE TABLE history AS
            SELECT *, row_number() OVER (PARTITION BY id ORDER BY time, part, record) AS step FROM (
                SELECT *, coalesce(max(captured) OVER earlier, max(sent) OVER earlier, 0) AS time
                FROM versions
                WHERE id IN (SELECT unnest([id, old_id]) FROM versions WHERE lacking IS NOT NULL)
                WINDOW earlier AS (PARTITION BY id, part ORDER BY record));
            CREATE TABLE wanted AS
            SELECT place AS target, unnest(lacking) AS name, id, step, part, time
            FROM history ANTI JOIN replaced USING (place);
            CREATE TABLE endings AS
            SELECT id, time, min(step) FILTER (place = {DELETION}) - 1 AS step, any_value(part) AS part,
                count(*) FILTER (place = {DELETION}) AS deletions
            FROM (FROM history
                QUALIFY place <> {DELETION} OR lag(place) OVER (PARTITION BY id ORDER BY step) <> {DELETION})
            GROUP BY id, time;
            CREATE TABLE key_changes AS  -- an ASOF JOIN crashes DuckDB 1.5.5 here
            SELECT new.place, endings.id,
                arg_max(endings.part, endings.time) AS part, arg_max(endings.step, endings.time) AS step
            FROM endings JOIN (FROM history WHERE old_id IS NOT NULL) AS new
                ON endings.id = new.old_id AND endings.time <= new.time
            GROUP BY new.place, endings.id HAVING arg_max(deletions, endings.time) = 1""")
        for _ in range(_MAX_KEY_CHANGES):
            if not self._number("SELECT count(*) FROM wanted"):
                break
            self._run(f"""
                CREATE OR REPLACE TABLE found AS
                SELECT target, name, max(wanted.time) AS time, arg_max(place, history.step) AS place,
                    arg_max(coalesce(name IN lacking, false), history.step) AS is_lacking,
                    arg_max(history.part <> wanted.part, history.step) AS is_borrowed
                FROM history JOIN wanted USING (id)
                WHERE history.step <= wanted.step
                    AND (lacking IS NULL OR name NOT IN lacking OR old_id IS NOT NULL)
                GROUP BY target, name;
                INSERT INTO donors SELECT target, name, place, if(is_borrowed, time, NULL) FROM found
                WHERE NOT is_lacking AND place <> {DELETION};
                CREATE OR REPLACE TABLE wanted AS SELECT target, name, id, step, part, time
                FROM found JOIN key_changes USING (place) WHERE is_lacking""")
        self._run("INSERT INTO replaced SELECT DISTINCT target FROM donors")
        return self._number("SELECT max(borrowed) FROM donors")

    def donors(self) -> Iterator[tuple[int, str, int]]:
        """Each row's place with a column's name and its donor's place, roughly in the order of the donors."""
        ordered = (
            "SELECT target, name, donor FROM donors ORDER BY min(donor) OVER (PARTITION BY target), target"
        )
        with _explaining_lack_of_room(), self._database.cursor() as cursor:
            cursor.execute(ordered)
            while some := cursor.fetchmany(1000):
                yield from some

    def _load(self, statement: str, batches: Iterable[pa.RecordBatch], wanted: str, *, is_new: bool) -> None:
        columns = (
            f"hash(key) AS hash, md5_number($1 || key) AS id, part, record, sent, place, {is_new} AS is_new"
        )
        if self._are_events:
            columns += ", captured, lacking, md5_number($1 || old_key) AS old_id"
        self._stream(
            batches,
            f"{statement} SELECT {columns} FROM incoming WHERE key IS NOT NULL AND ({wanted})",
            self._salt,
        )

    def _stream(self, batches: Iterable[pa.RecordBatch], statement: str, *parameters: object) -> None:
        """Run a statement that reads the batches once, as the table `incoming`."""
        failures: list[Exception] = []

        def guarded() -> Iterator[pa.RecordBatch]:
            try:
                yield from batches
            except Exception as error:  # noqa: BLE001  DuckDB would keep only the text, so it is raised below
                failures.append(error)

        stream = pa.RecordBatchReader.from_batches(self._schema, guarded())
        self._database.register("incoming", stream.__arrow_c_stream__())
        self._run(statement, *parameters)
        self._database.unregister("incoming")
        if failures:
            raise failures[0]

    def _run(self, statements: str, *parameters: object) -> list[tuple[Any, ...]]:
        """Reads the whole result, because DuckDB 2 refuses all work on a connection with an unread result."""
        with _explaining_lack_of_room():
            return self._database.execute(statements, parameters).fetchall()

    def _table(self, query: str) -> pa.Table:
        with _explaining_lack_of_room():
            return self._database.sql(query).to_arrow_table()

    def _number(self, query: str) -> int | None:
        rows = self._run(query)
        return rows[0][0] if rows else None


@contextlib.contextmanager
def _explaining_lack_of_room() -> Iterator[None]:
    try:
        yield
    except (duckdb.IOException, duckdb.OutOfMemoryException) as error:
        reason = str(error).partition("\n")[0]
        raise OSError(f"upserts need room in {tempfile.gettempdir()}: {reason}") from None
