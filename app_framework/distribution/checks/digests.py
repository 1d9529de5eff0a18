"""Digests of the rows of one node, by which a query cube compares it with others. Only markers leave the node.

A request is a cuboid whose first restriction names one of these kinds:

| kind        | arguments      | result                                                                            |
| ----------- | -------------- | --------------------------------------------------------------------------------- |
| `FACTS`     | columns or all | `member`, `n`, `digest` of the facts, by the level of the cuboid if it has one    |
| `SAMPLE`    | hashes or none | `hash`, `n` of the facts with these hashes, or with the smallest ones             |
| `HASHES`    | buckets, which | a `hash` for each fact in one bucket, which differs also between equal facts      |
| `KEYS`      | buckets, which | `key`, `member` of the facts in one bucket; without arguments, `n` of all keys    |
| `TABLE`     | path, columns  | `n`, `digest` of a joined table                                                   |
| `ROWS`      | path, columns  | `key`, `time`, `value` of each of its keys, and whether that is `initial`         |
| `USED`      | path           | each `key` that facts join, the time `since` of its row, their last time `until`  |
| `UNMATCHED` | path           | the same, but only where another row could take the place of none or an older one |
| `MARKER`    | none           | the value of `default: {max: …}` of the level of the cuboid                       |
"""
# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import blake2b
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework._internal.tabular.quoting import quote
from app_framework.database.errors import NoSuchBranchError, VersionGoneError
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.changed_rows import ChangedRows
from app_framework.distribution.protocol.contribution import JoinedTable
from app_framework.olap.aggregates.joined_changes import JoinedChanges
from app_framework.olap.errors import UNKNOWN_VERSION, QueryError, QueryProblem
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel
from app_framework.olap.model.dimension import Join, MaxDefault, Path, levels_of
from app_framework.olap.partial.executor import bind
from app_framework.olap.partial.query import (
    PartialAnswer,
    PartialCuboid,
    PartialQuery,
    PartialQueryError,
    Restriction,
    Table,
)
from app_framework.olap.planner.cells import BaseRows, ConditionWriter
from app_framework.olap.query import In

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.history import DataView

DIGEST = "#digest"
FACTS = "facts"
SAMPLE = "sample"
HASHES = "hashes"
TABLE = "table"
ROWS = "rows"
USED = "used"
UNMATCHED = "unmatched"
KEYS = "keys"
MARKER = "marker"
LOOKED_UP = "#"
"""The beginning of the path of a table that lookups read, before its name."""
SAMPLE_ROWS = 10_000
CACHED_BYTES = 16 << 20
ENTRY_BYTES = 2_000
"""A generous size of an entry of a cache without its rows."""
_CORRECTED_FACTS = """
    SELECT member, sum(sign * c.n)::BIGINT AS n, sum(sign * digest::HUGEINT)::VARCHAR AS digest
    FROM (SELECT *, 1 AS sign FROM "##known" UNION ALL SELECT *, 1 FROM "##added"
        UNION ALL SELECT *, -1 FROM "##removed") c
    GROUP BY member HAVING sum(sign * c.n) > 0
"""


def request_digest(
    kind: str, *arguments: object, levels: tuple[str, ...] = (), where: Iterable[Restriction] = ()
) -> PartialCuboid:
    """Return the request for a digest."""
    return PartialCuboid(levels, (Restriction(DIGEST, In((kind, *arguments))), *where))


def is_digest_request(query: PartialQuery) -> bool:
    """Return whether a query asks for a digest instead of cells."""
    return any(one.name == DIGEST for cuboid in query.cuboids[:1] for one in cuboid.where[:1])


@dataclass(slots=True)
class _ComparedTable:
    join: Join  # without a reference for a table that lookups read
    described: JoinedTable
    first_version: int | None = None
    first_keys: Table | None = None

    @property
    def latest(self) -> str:
        return self.join.reference.latest if self.join.reference else ""

    @property
    def keys(self) -> list[str]:
        reference = self.join.reference
        table = self.join.table
        columns = reference.target_columns if reference else table.key or table.columns
        return sorted(column for column in columns if column != self.latest)


class NodeDigests:
    """Reads the digests of one node.

    Args:
        database: has the rows.
        model: the model as query cubes see it; None for a node that only has tables for lookups.
        rows_max: the most rows of a table that is compared key by key.
        local: the tables that are not compared.
    """

    def __init__(self, database: Database, model: CubeModel | None, rows_max: int, local: Collection[str] = ()) -> None:
        self._database = database
        self._model = model
        self._rows_max = rows_max
        self._tables: dict[str, _ComparedTable] = {}
        self._joined: JoinedChanges | None = None
        self._facts = RecentValues[bytes, tuple[int, Table]](CACHED_BYTES, lambda cached: weigh(cached[1]))
        self._used = RecentValues[PartialCuboid, tuple[int, Table]](CACHED_BYTES, lambda cached: weigh(cached[1]))
        if model:
            for path, readers in _list_readers(model).items():
                join = self._cube.joins.joins[path]
                if not join.flat and join.table.name not in local:  # trees have their own check
                    name = ".".join(path).removeprefix(LOOKED_UP)  # the path of a bridge may begin in the same way
                    self._tables[name] = _ComparedTable(join, JoinedTable(join.table.name, readers))

    def add_lookups(self, tables: Iterable[str]) -> None:
        """Compare tables that lookups read, too."""
        for name in tables:
            table = self._database.tables[name]
            if table.engine:  # no node has its rows
                continue
            described = JoinedTable(name, {"": tuple(table.columns)})
            self._tables.setdefault(LOOKED_UP + name, _ComparedTable(Join((), table, name), described))

    async def describe(self, version: int) -> dict[str, JoinedTable]:
        """Describe the compared tables in a version of master, by path. Only the first call reads their rows."""
        found = {}
        for path, table in tuple(self._tables.items()):
            last = self._database.changes(table.described.table).last
            changed = min(last, version) if table.first_version is not None and last > table.first_version else 0
            if table.first_version is None or changed != table.described.changed:
                await self._inspect(table, version, changed)
            found[path] = table.described
        return found

    async def _inspect(self, table: _ComparedTable, version: int, changed: int) -> None:
        def read(cursor: Cursor, view: DataView) -> tuple[JoinedTable, Table | None]:
            source = _write_source(table.join, view)
            is_large = cursor.count(f"SELECT count(*) FROM {source}") > self._rows_max
            described = replace(table.described, changed=changed, is_large=is_large)
            if table.first_version is not None:
                return described, table.first_keys
            ((_, digest),) = cursor.rows(f"SELECT {_write_total(table.join, table.join.table.columns)} FROM {source}")
            keys = None if is_large else cursor.arrow(f"SELECT DISTINCT {_write_key(table)} FROM {source}")
            return replace(described, at_start=str(digest)), keys

        table.described, table.first_keys = await self._database.submit_job(
            lambda cursor: self._database.read(cursor, lambda view: read(cursor, view), version)
        ).wait()
        if table.first_version is None:
            table.first_version = version

    async def answer(self, query: PartialQuery) -> PartialAnswer:
        """Return a digest in the version of a query.

        Raises:
            PartialQueryError: there is no such digest.
            QueryError: there is no such level, branch or version.
        """
        request, *where = query.cuboids[0].where
        kind, *arguments = (request.filter.members if isinstance(request.filter, In) else ()) or ("",)
        cuboid = replace(query.cuboids[0], where=tuple(where))

        def read(cursor: Cursor, view: DataView) -> PartialAnswer:
            if kind == MARKER:
                sql = self._find_marker(cuboid).write_sql(view.sources)
                return PartialAnswer(view.version, (cursor.arrow(sql),))
            if kind in (SAMPLE, HASHES, KEYS):
                sql, parameters = self._write_facts(view.sources, cuboid, kind, arguments)
                return PartialAnswer(view.version, (cursor.arrow(sql, parameters, query.rows_max),))
            table, columns = self._find_table(kind, arguments)
            return PartialAnswer(view.version, (self._read_table(cursor, view, table, kind, columns),))

        def job(cursor: Cursor) -> PartialAnswer:
            if kind == FACTS:
                return self._read_facts(cursor, query, cuboid, arguments)
            if kind in (USED, UNMATCHED):
                return self._read_used(cursor, query, self._find_table(kind, arguments)[0], cuboid, kind)
            return self._database.read(cursor, lambda view: read(cursor, view), query.version, query.branch)

        try:
            return await self._database.submit_job(job, query.timeout_s).wait()
        except (NoSuchBranchError, VersionGoneError) as error:
            raise QueryError.of([QueryProblem(UNKNOWN_VERSION, "version", str(error))]) from error

    @property
    def _cube(self) -> CubeModel:
        assert self._model is not None, "only data cubes are asked for facts"
        return self._model

    def _find_marker(self, cuboid: PartialCuboid) -> MaxDefault:
        for hierarchy in self._cube.hierarchies:
            if isinstance(hierarchy.default, MaxDefault) and cuboid.levels == (hierarchy.levels[0].full_name,):
                return hierarchy.default
        raise PartialQueryError("there is no such level with a marker")

    def _find_table(self, kind: object, arguments: Sequence[object]) -> tuple[_ComparedTable, list[str]]:
        path, *columns = map(str, arguments or [""])
        table = self._tables.get(path)
        kinds = (TABLE, ROWS, USED, UNMATCHED) if table and table.join.reference else (TABLE, ROWS)
        if table is None or kind not in kinds or {*columns}.difference(*table.described.readers.values()):
            raise PartialQueryError("there is no such digest, table or column")
        return table, columns

    def _read_facts(
        self, cursor: Cursor, query: PartialQuery, cuboid: PartialCuboid, columns: Sequence[object]
    ) -> PartialAnswer:
        """Return the digests of facts. They are sums, so earlier ones are corrected by the rows that have changed."""
        tree = self._cube.joins
        base = self._cube.joins.base.name
        joined = [join.table.name for join in tree.needed(bind(self._cube, cuboid).joins) if join.path]

        def read_all(view: DataView) -> tuple[int, Table]:
            return view.version, cursor.arrow(*self._write_facts(view.sources, cuboid, FACTS, columns), query.rows_max)

        def correct(view: DataView, since: int, known: Table) -> tuple[int, Table]:
            changed = ChangedRows(self._database, since, view)
            if since > view.version or not changed.are_known(base) or any(map(changed.may_differ, joined)):
                return read_all(view)
            if not changed.may_differ(base):
                return view.version, known
            added, removed = (
                cursor.arrow(*self._write_facts({**view.sources, base: rows}, cuboid, FACTS, columns))
                for rows in (changed.write_added(base), changed.write_removed(base))
            )
            with (
                cursor.registered("##known", known),
                cursor.registered("##added", added),
                cursor.registered("##removed", removed),
            ):
                return view.version, cursor.arrow(_CORRECTED_FACTS, (), query.rows_max)

        # Requests may list many members, which the cache should not keep alive.
        key = blake2b(repr(query.cuboids[0]).encode(), digest_size=16).digest()
        cached = self._facts.get(key) if query.branch == MASTER else None
        found = self._database.read(
            cursor, lambda view: correct(view, *cached) if cached else read_all(view), query.version, query.branch
        )
        if query.branch == MASTER:
            self._facts.keep(key, found)
        return PartialAnswer(found[0], (found[1],))

    def _write_facts(
        self, sources: Mapping[str, str], cuboid: PartialCuboid, kind: object, arguments: Sequence[object]
    ) -> tuple[str, list[object]]:
        tree = self._cube.joins.at(sources)
        bound = bind(self._cube, cuboid)
        writer = ConditionWriter(facts := BaseRows(tree))
        source, conditions = facts.select_rows(bound.joins, bound.where, writer)
        rows = f"FROM {source} WHERE {' AND '.join(conditions) or 'true'}"
        base = tree.joins[()]
        if kind == KEYS:
            if not (arguments and tree.base.key):
                return f"SELECT count({'*' if tree.base.key else 'NULL'}) AS n {rows}", writer.parameters
            members = ", ".join(
                f"({facts.level(e)})::{'DOUBLE' if e.type.numeric else 'VARCHAR'}" for e in bound.levels
            )
            keys = f"SELECT {write_fast_hash(base, tree.base.key)} AS key, hash({members or 0}) AS member {rows}"
            return f"FROM ({keys}) WHERE key % ?::UBIGINT = ?", [*writer.parameters, *arguments]
        if kind == FACTS:
            columns = [name for name in tree.base.columns if name in arguments] or tree.base.columns
            member = facts.level(bound.levels[0]) if bound.levels else "CAST(NULL AS INTEGER)"
            return (
                f"SELECT {member} AS member, {_write_total(base, columns)} {rows} GROUP BY 1",
                writer.parameters,
            )
        hashes = f"SELECT CAST({write_fast_hash(base, tree.base.columns)} >> 1 AS BIGINT) AS hash {rows}"
        if kind == HASHES:
            bucket = f"SELECT hash, count(*) AS n FROM ({hashes}) WHERE hash % ? = ? GROUP BY 1"
            return f"SELECT hash(hash, unnest(range(n))) AS hash FROM ({bucket})", [*writer.parameters, *arguments]
        among = "WHERE hash IN (SELECT unnest(CAST(? AS BIGINT[])))" if arguments else ""
        sql = f"SELECT hash, count(*) AS n FROM ({hashes}) {among} GROUP BY 1 ORDER BY 1 LIMIT {SAMPLE_ROWS}"
        return sql, [*writer.parameters, *([arguments] if arguments else [])]

    def _read_table(
        self, cursor: Cursor, view: DataView, table: _ComparedTable, kind: object, columns: Sequence[str]
    ) -> Table:
        join = table.join
        source = _write_source(table.join, view)
        identity = [*table.keys, *filter(None, [table.latest])]
        if kind == TABLE:
            return cursor.arrow(f"SELECT {_write_total(join, {*identity, *columns})} FROM {source}")
        found = " AND ".join(f"{_write_column(join, column)} IS NOT NULL" for column in identity if join.reference)
        rows = (
            f"SELECT {_write_key(table)}, {_write_hash(join, columns)} AS value FROM {source} WHERE {found or 'true'}"
        )
        if join.is_bridge:  # all rows of a key together are its value, so a node that lacks one of them differs
            rows = f"SELECT key, time, bit_xor(DISTINCT value) AS value FROM ({rows}) GROUP BY key, time"
        if table.first_keys is None:
            return cursor.arrow(f"SELECT *, false AS initial FROM ({rows})")
        with cursor.registered("##first", table.first_keys):
            first = 'LEFT JOIN "##first" AS f ON f.key = r.key AND f.time = r.time'
            return cursor.arrow(f"SELECT r.*, f.key IS NOT NULL AS initial FROM ({rows}) AS r {first}")

    def _read_used(
        self, cursor: Cursor, query: PartialQuery, table: _ComparedTable, cuboid: PartialCuboid, kind: object
    ) -> PartialAnswer:
        """Return the keys that facts join. Only new facts are read, unless other changes may have removed a key."""
        tree = self._cube.joins
        database = self._database
        limit = f"LIMIT {query.rows_max + 1}"
        joined = self._joined = self._joined or JoinedChanges(tree, tree.joins)

        def read_all(view: DataView) -> tuple[int, Table]:
            sql, parameters = self._write_used(view.sources, table, cuboid, kind)
            return view.version, cursor.arrow(f"{sql} {limit}", parameters, query.rows_max)

        def read_new(view: DataView, since: int, known: Table) -> tuple[int, Table]:
            changed = ChangedRows(database, since, view)
            base = tree.base.name
            has_lost_keys = known.num_rows and changed.may_have_removals(base)
            others = (join.table.name for join in tree.joins.values() if join.path)
            has_other_rows = any(map(changed.may_differ, others))
            if (
                since > view.version
                or has_lost_keys
                or (has_other_rows and not (table.join.has_columns and joined.allow_correction(changed, cursor.rows)))
            ):
                return read_all(view)
            if not changed.may_differ(base):
                return view.version, known
            sql, parameters = self._write_used({**view.sources, base: changed.write_added(base)}, table, cuboid, kind)
            both = (
                f'SELECT key, since, max(until) AS until FROM (FROM "##known" UNION ALL ({sql})) GROUP BY ALL {limit}'
            )
            with cursor.registered("##known", known):
                return view.version, cursor.arrow(both, parameters, query.rows_max)

        cached = self._used.get(query.cuboids[0]) if query.branch == MASTER else None
        found = database.read(
            cursor, lambda view: read_new(view, *cached) if cached else read_all(view), query.version, query.branch
        )
        # Changes from before the start are not known, so such a version cannot be corrected.
        if query.branch == MASTER and database.snapshots.holds.has_rows(tree.base.name, found[0]):
            self._used.keep(query.cuboids[0], found)
        return PartialAnswer(found[0], (found[1],))

    def _write_used(
        self, sources: Mapping[str, str], table: _ComparedTable, cuboid: PartialCuboid, kind: object
    ) -> tuple[str, list[object]]:
        tree = self._cube.joins.at(sources)
        join = table.join
        assert join.reference is not None
        for bridge in tree.list_bridges([join.path]):  # only distinct keys are read, so facts may repeat
            tree = tree.plus(replace(bridge, is_bridge=False))
        parent = tree.joins[join.path[:-1]]
        source_of = dict(zip(join.reference.target_columns, join.reference.source_columns, strict=True))
        bound = bind(self._cube, cuboid)
        # A rule that reads this table may select other facts with the row of another node.
        where = [one for one in bound.where if not any(join in tree.needed(level.joins) for level in levels_of(one))]
        writer = ConditionWriter(facts := BaseRows(tree))
        source, conditions = facts.select_rows({*bound.joins, join.path}, where, writer)
        is_unmatched = f"{_write_column(join, join.reference.target_columns[0])} IS NULL"
        conditions += [is_unmatched] if kind == UNMATCHED and not table.latest else []
        keys = [source_of[column] for column in table.keys]
        sql = (
            f"SELECT {_write_hash(parent, keys)} AS key,"
            f" CASE WHEN {is_unmatched} THEN '-inf'::DOUBLE ELSE {_write_time(join, table.latest)} END AS since,"
            f" max({_write_time(parent, source_of.get(table.latest, ''))}) AS until"
            f" FROM {source} WHERE {' AND '.join(conditions) or 'true'}"
            f" GROUP BY {', '.join([*(_write_column(parent, column) for column in keys), '2'])}"
        )
        return sql, writer.parameters


def weigh(table: Table) -> int:
    """Return the bytes that a digest takes in a cache."""
    return int(table.nbytes) + ENTRY_BYTES


def _list_readers(model: CubeModel) -> dict[Path, dict[str, tuple[str, ...]]]:
    """Return the columns that each level and aggregate reads, by the path of their joined table."""
    readers = [
        (level.full_name, level.joins | level.order.joins, {*level.expression.names, *level.order.names})
        for level in model.levels
    ]
    readers += [
        (n, measure.joins, {*measure.columns})
        for n, measure in model.measures.items()
        if isinstance(measure, AggregateMeasure)
    ]
    found: dict[Path, dict[str, tuple[str, ...]]] = {}
    for name, paths, columns in readers:
        joins = model.joins.needed(paths)
        links = {(join.path[:-1], one) for join in joins if join.reference for one in join.reference.source_columns}
        for join in joins:
            read = [
                column
                for column in join.table.columns
                if (join.path, column) in columns or (join.path, column) in links
            ]
            found.setdefault(join.path, {})[name] = tuple(read)
    return found


def _write_source(join: Join, view: DataView) -> str:
    return f"{view.sources.get(join.table.name) or quote(join.table.name)} AS {quote(join.alias)}"


def _write_column(join: Join, name: str) -> str:
    return f"{quote(join.alias)}.{quote(name)}"


def _write_key(table: _ComparedTable) -> str:
    return f"{_write_hash(table.join, table.keys)} AS key, {_write_time(table.join, table.latest)} AS time"


def _write_total(join: Join, columns: Iterable[str]) -> str:
    return f"count(*) AS n, coalesce(sum({write_fast_hash(join, columns)})::VARCHAR, '') AS digest"


def write_fast_hash(join: Join, columns: Iterable[str]) -> str:
    """Write a hash of a row that is the same for 2 and 2.0. Another version of the engine may compute another one."""
    values = []
    for name in sorted(columns):
        column = _write_column(join, name)
        kind = join.table.columns[name].type
        if kind.numeric:  # a double alone would lose the last digits of long keys
            values += [f"{column}::DOUBLE", f"TRY_CAST(trunc({column}) AS BIGINT)"]
        else:
            values.append(f"{column}::VARCHAR" if kind.family == "text" else column)
    return f"hash(hash({', '.join(values)}))"


def _write_hash(join: Join, columns: Iterable[str]) -> str:
    """Write a hash that is the same for 2, 2.0 and 2.00, and in every version of the engine."""
    texts = []
    for name in columns:
        text = f"{_write_column(join, name)}::VARCHAR"
        if join.table.columns[name].type.family in ("decimal", "float"):
            has_zeros = f"contains({text}, '.') AND NOT contains({text}, 'e')"
            text = f"CASE WHEN {has_zeros} THEN rtrim(rtrim({text}, '0'), '.') ELSE {text} END"
        texts.append(f"coalesce({text}, chr(30))")
    return f"md5_number_lower(concat_ws(chr(31), {', '.join(texts)}))" if texts else "0::UBIGINT"


def _write_time(join: Join, name: str) -> str:
    if not name:
        return "0::DOUBLE"
    column = _write_column(join, name)
    return f"{column}::DOUBLE" if join.table.columns[name].type.numeric else f"epoch({column})"


@dataclass(frozen=True, slots=True)
class Contradiction:
    """The result of a comparison of the digests of a joined table."""

    nodes: tuple[str, ...] = ()  # two nodes that contradict each other, or none
    is_initial: bool = False  # whether they started with the same table, which had the key
