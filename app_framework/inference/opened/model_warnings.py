"""The doubts about the numbers of a cube over opened files. They come from the data, and end with their cause."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from math import isinf
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import literal, quote
from app_framework._internal.tabular.rows import Row
from app_framework.database.errors import ExpressionError, ModelError, ModelProblem
from app_framework.database.expressions.parser import UnresolvedNameError, column_text
from app_framework.database.versions.history import DataView
from app_framework.files.errors import join_names
from app_framework.files.formats import FORMATS, LAKES, format_of_files
from app_framework.files.reading.file_sets import SHEET_COLUMN
from app_framework.inference.currencies import JoinedColumns
from app_framework.inference.files.file_comparison import FileComparison
from app_framework.inference.files.file_groups import remove_suffixes, split_sheet
from app_framework.inference.files.file_level import find_file_column, hide_file_column
from app_framework.inference.files.rename_advice import SEPARATION, show_file
from app_framework.inference.files.sheets import drop_known_warnings, hide_sheet_column
from app_framework.inference.model import TableRoles
from app_framework.inference.opened.column_types import list_conversions, list_text_columns
from app_framework.inference.opened.converting_reader import ConvertingReader
from app_framework.inference.opened.opened_files import OpenedFiles
from app_framework.inference.opened.result_cache import CachingReader
from app_framework.inference.opened.value_warnings import describe_currencies, describe_split_members
from app_framework.inference.opened.warning_kinds import Effect, ModelWarning
from app_framework.inference.profile import Reader, profile_table
from app_framework.inference.roles import Use
from app_framework.inference.total_rows import describe_totals
from app_framework.olap.model.aggregation import ADDITIVE
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel, built_on
from app_framework.olap.model.dimension import Join, JoinTree, Path

if TYPE_CHECKING:
    from app_framework.database.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.inference.application import InferredApplication

CHECK_S_MAX = 600.0
"""The time in which the warnings of a cube must be found."""
_FACTS = re.compile(r"`.*`|'[^']*'|[0-9][0-9,.]*")
"""The cells, names and numbers in a text."""

Converted = Mapping[str, Mapping[str, str]]
"""The expressions that convert columns, by table and column."""


@dataclass(frozen=True, slots=True)
class _JoinCounts:
    """The numbers of rows on both sides of a join."""

    matched: int  # the rows of the main table that find a row
    unmatched: int  # those that have a key which finds none
    reached: int  # the rows of the joined table that are found


class WarningFinder:
    """Checks the data behind cubes.

    Args:
        database: the database with the tables.
        files: the files of the tables.
        converted: the conversions that the cubes of a saved application make.

    Raises:
        ModelError: one of the conversions is not an expression over its table.
    """

    def __init__(self, database: Database, files: OpenedFiles, converted: Converted) -> None:
        self.files = files
        self._database = database
        self._converted = {
            (table, column): self._read_conversion(table, column, text)
            for table, columns in converted.items()
            for column, text in columns.items()
        }
        self._roles: dict[str, TableRoles] = {}
        self._unlabelled: dict[str, list[ModelWarning]] = {}  # of tables without a file column, which cost a read
        self._last_check: tuple[object, Mapping[str, list[Row]]] = None, {}  # the state of the rows, and results

    async def find(
        self, model: CubeModel, in_cubes: Collection[str], inferred: InferredApplication | None
    ) -> list[ModelWarning]:
        """Return the warnings of a cube.

        Args:
            model: the model of the cube.
            in_cubes: the tables that some cube reaches.
            inferred: the application, if the cube was inferred in this node.
        """

        def check(cursor: Cursor) -> list[ModelWarning]:
            def read(view: DataView) -> list[ModelWarning]:
                # The keys of joins get their corrected types in the tables, without a new version.
                state = view.version, [*self._database.references], list_conversions(inferred) if inferred else {}
                last_state, results = self._last_check
                reader = CachingReader(cursor, results if state == last_state else {})
                warnings = [*self._check(ConvertingReader(reader, {}, self._database), model, view.sources, inferred)]
                self._last_check = state, reader.results
                return warnings

            return self._database.read(cursor, read)

        own = {join.table.name for join in model.joins.joins.values()}
        others = {*in_cubes} - own
        of_files = [warning for warning in self.files.list_warnings() if others.isdisjoint(warning.tables)]
        if inferred is not None and inferred.study is not None:
            of_files = [warning for warning in of_files if not _is_settled(warning, inferred.study.conversions)]
        of_files = [self._add_effect(warning, model, in_cubes) for warning in of_files]
        explained = {table for warning in of_files if warning.kind == "split-tables" for table in warning.tables}
        outside = self._describe_outside({*in_cubes, *explained}, inferred)
        found = [*of_files, *outside, *await self._database.submit_job(check, CHECK_S_MAX).wait()]
        return [replace(warning, stops=self._list_stopped(warning, model, in_cubes)) for warning in found]

    def _list_stopped(self, warning: ModelWarning, model: CubeModel, in_cubes: Collection[str]) -> tuple[str, ...]:
        """Return the tables of a cube whose rows may be counted twice, or lack a part of their series."""
        tables = [*dict.fromkeys(join.table.name for join in model.joins.joins.values())]
        concerned = [name for name in tables if name in warning.tables]
        if warning.are_copies and all(self.files.allows_copies(name) for name in concerned):
            return ()
        if warning.effect is Effect.REPEATED or warning.kind == "unread-sheets":
            return (*concerned,)
        if warning.kind == "missing-columns":
            read = {
                name.casefold()
                for _, measure in _list_aggregates(model)
                for path, name in measure.columns
                if model.joins.joins[path].table.name in concerned and measure.kind != "count_distinct"
            }
            return () if read.isdisjoint(warning.lost) else (*concerned,)
        if warning.kind == "split-tables":
            # With the same name and another suffix, a file is the original of one that is read.
            stems = {*map(remove_suffixes, self.files.list_paths(in_cubes))}
            return () if stems.issuperset(map(remove_suffixes, warning.uncounted)) else (*concerned,)
        if warning.kind == "outside":  # `table1.csv` and `table2.csv` alone are no series
            return tuple(name for name in tables if self.files.count_namesakes(name, warning.uncounted) > 1)
        return tuple(name for name in tables if name in warning.stops)

    def _add_effect(self, warning: ModelWarning, model: CubeModel, in_cubes: Collection[str]) -> ModelWarning:
        """Return a warning about files with what it means for a cube."""
        if warning.kind == "missing-columns" and warning.tables == (model.joins.base.name,):
            sums = (measure for _, measure in _list_aggregates(model) if measure.aggregation.name in ADDITIVE)
            summed = {name.casefold() for measure in sums for path, name in measure.columns if not path}
            return replace(warning, lacks_amounts=not summed.isdisjoint(warning.columns))
        outside = [name for name in warning.tables if name not in in_cubes]
        if warning.kind != "split-tables" or not outside:
            return warning
        paths = self.files.list_paths(outside)
        names = [name for table in outside for name in self.files.list_files()[table]]
        subject = (
            "is not in the cube. It is a separate table"
            if len(names) == 1
            else "are not in the cube. They are separate"
        )
        text = f"{join_names(names)} {subject}{SEPARATION}{warning.text.partition(SEPARATION)[2]}"
        return replace(warning, text=text, uncounted=(*paths,), other_texts=(*warning.other_texts, warning.text))

    def _read_conversion(self, table: str, column: str, text: str) -> str:
        path = ("opened", "conversions", table, column)
        schema = self._database.tables.get(table)
        if schema is None or column not in schema.columns:
            raise ModelError(
                [ModelProblem(path, "UNKNOWN_COLUMN", f"there is no column {table}.{column}.", of_key=True)]
            )
        try:
            return self._database.expressions.read(text, JoinTree(schema, {}, ()).resolve).sql
        except (ExpressionError, UnresolvedNameError) as error:
            raise ModelError([ModelProblem(path, "INVALID_EXPRESSION", str(error))]) from None

    def _describe_outside(
        self, in_cubes: Collection[str], inferred: InferredApplication | None
    ) -> Iterator[ModelWarning]:
        files = self.files.list_files()
        names = [*files]
        if inferred is not None:  # a data frame with one row has parameters
            names += [name for name, table in inferred.profiles.items() if name not in files and table.rows > 1]
        for name in names:
            if name in in_cubes:
                continue
            origin = f" ({join_names(files[name])})" if name in files else ""
            text = f"the table {name}{origin} is not in the cube, because no join leads to it from the main table"
            plain = text
            paths = tuple(self.files.list_paths([name]))
            if inferred is not None:
                text += ". To see it, add a join or choose another main table in Edit model"
            yield ModelWarning(
                "outside", text, (name, *files.get(name, ())), (name,), uncounted=paths, other_texts=(plain,)
            )

    def _check(
        self, reader: Reader, model: CubeModel, sources: Mapping[str, str], inferred: InferredApplication | None
    ) -> Iterator[ModelWarning]:
        tree = model.joins.at(sources)
        if inferred is not None and inferred.study is not None:
            roles = {table.profile.name: table for table in inferred.study.roles}
        else:
            names = {join.table.name for join in tree.joins.values()} & self.files.tables.keys()
            roles = {name: self._find_roles(reader, name) for name in names}
        if tree.base.name not in roles:
            return
        joins = [join for join in tree.joins.values() if join.path and not join.flat and join.table.name in roles]
        counts = {join.path: _count_matches(reader, tree, join) for join in joins}
        yield from self._compare_files(reader, model, tree, roles[tree.base.name], inferred)
        yield from _describe_unreached(reader, tree, joins, counts, roles)
        yield from _describe_unmatched(model, joins, counts)
        own = dict.fromkeys([tree.base.name, *(join.table.name for join in joins)])
        for name in sorted(roles.keys() - own.keys()):
            yield from self._describe_copies(reader, roles[name])
        yield from self._describe_values(reader, [roles[name] for name in own], inferred)
        converting = ConvertingReader(reader, list_conversions(inferred) if inferred else {}, self._database)
        yield from self._describe_fields(converting, model, tree, [roles[name] for name in own])
        converted = self._converted
        if inferred is not None:
            converted = {key: way.write(quote(key[1])) for key, way in list_conversions(inferred).items()}
            yield from self._describe_late_texts(inferred)
        for (table, column), sql in converted.items():
            if table in own:
                yield from self._describe_misfits(reader, tree, table, column, sql)

    def _compare_files(
        self, reader: Reader, model: CubeModel, tree: JoinTree, roles: TableRoles, inferred: InferredApplication | None
    ) -> list[ModelWarning]:
        """Return the warnings about the files of the main table. Joined tables have keys, so no row is there twice."""
        name = tree.base.name
        files = self.files.groups.get(name, ())
        if not files:
            return []
        rows = tree.source(name)
        conversions = list_conversions(inferred) if inferred else {}
        converted = [
            f"{way.write(quote(key[1]))} AS {quote(key[1])}" for key, way in conversions.items() if key[0] == name
        ]
        if converted:  # the roles are those of the converted columns
            rows = f"(SELECT * REPLACE ({', '.join(converted)}) FROM {rows})"
        table = self.files.tables[name]
        column = find_file_column(table, tree.base)
        warnings: list[ModelWarning] = []
        if len(files) > 1:
            comparison = FileComparison(table, roles, files, _find_level(model, column) if column else "")
            if not column and name not in self._unlabelled:
                self._unlabelled[name] = comparison.describe_unlabelled(reader, rows)
            warnings = comparison.describe(reader, rows) if column else self._unlabelled[name]
        if of_sheets := self._prepare_sheets(roles, _find_level(model, SHEET_COLUMN)):
            return [*warnings, *drop_known_warnings(of_sheets.describe(reader, rows), warnings)]
        return warnings

    def _prepare_sheets(self, roles: TableRoles, level: str) -> FileComparison | None:
        """Return the comparison of the sheets of a table; None unless it has several, and each row tells its own."""
        name = roles.profile.name
        files = self.files.groups.get(name, ())
        sheets = self.files.list_sheets(name) if files and SHEET_COLUMN in roles.roles else ()
        if not sheets:
            return None
        table = self.files.tables[name]
        column = find_file_column(table, self._database.tables[name])
        if len(files) > 1 and not column:
            return None
        workbook = quote(column) if column else literal(show_file(replace(files[0], sheets=())))
        label = f"({workbook} || '#' || CAST({quote(SHEET_COLUMN)} AS VARCHAR))"
        return FileComparison(table, hide_sheet_column(roles), sheets, level, label)

    def _describe_fields(
        self, reader: Reader, model: CubeModel, tree: JoinTree, tables: Sequence[TableRoles]
    ) -> Iterator[ModelWarning]:
        """Yield the warnings about the columns that fields read as they are. The main table comes first."""
        plain = [measure for _, measure in _list_aggregates(model) if len(measure.columns) == 1]
        aggregations = {(name, measure.kind) for measure in plain for path, name in measure.columns if not path}
        last = (measure for _, measure in _list_aggregates(model) if measure.kind == "last")
        aggregations |= {(name, "last") for measure in last for path, name in measure.columns if not path}
        profiles = {roles.profile.name: roles.profile for roles in tables}
        joined = [
            JoinedColumns(
                f"(SELECT {quote(join.alias)}.* FROM {tree.from_clause(tree.needed([join.path]))})",
                profile.columns.values(),
                join.path,
            )
            for join in tree.joins.values()
            if join.path and not join.flat and (profile := profiles.get(join.table.name))
        ]
        yield from describe_currencies(reader, tables[0], joined, aggregations)
        levels = [level.expression for level in model.levels if level.visible and level.expression.size == 1]
        read = {name for expression in levels for name in expression.names}
        for roles in tables:
            schema = self._database.tables[roles.profile.name]
            paths = [join.path for join in model.joins.joins.values() if join.table.name == schema.name]
            grouped = [name for name in schema.columns if any((path, name) in read for path in paths)]
            table = self.files.tables.get(schema.name)
            can_trim = table is not None and table.source is not None and table.source.format not in LAKES
            found = describe_split_members(reader, roles, grouped, find_file_column(table, schema), can_trim=can_trim)
            yield from map(self.files.add_options, found)

    def _describe_copies(self, reader: Reader, roles: TableRoles) -> Iterator[ModelWarning]:
        """Yield the shared rows of a table outside the cube. They may be the reason why it has no key to join it by."""
        name = roles.profile.name
        files = self.files.groups.get(name, ())
        if of_sheets := self._prepare_sheets(roles, ""):
            of_one_workbook = of_sheets.describe_shared_rows(reader, quote(name))
            yield from (own for own in of_one_workbook if len({split_sheet(file)[0] for file in own.files}) == 1)
        if len(files) > 1 and find_file_column(self.files.tables[name], self._database.tables[name]):
            comparison = FileComparison(self.files.tables[name], roles, files, "")
            yield from comparison.describe_shared_rows(reader, quote(name))

    def _list_files(self, reader: Reader, table: str, rows: str) -> list[str]:
        """Return the files of some rows, if they are known."""
        if column := find_file_column(self.files.tables.get(table), self._database.tables[table]):
            found = reader.rows(f"SELECT DISTINCT {quote(column)} {rows} ORDER BY 1")
            return [str(name) for (name,) in found if name is not None]
        own = self.files.list_files().get(table, [])
        return own if len(own) == 1 else []

    def _describe_misfits(
        self, reader: Reader, tree: JoinTree, table: str, column: str, sql: str
    ) -> Iterator[ModelWarning]:
        text = f"trim(CAST({quote(column)} AS VARCHAR))"
        rows = f"FROM {tree.source(table)} AS {quote(table)} WHERE {text} <> '' AND ({sql}) IS NULL"
        ((count, example),) = reader.rows(f"SELECT count(*), left(min({text}), 40) {rows}")
        if count == 1:
            subject = f"the value {example!r} of {table}.{column} does not fit its corrected type, and counts"
        else:
            subject = f"{count:,} values of {table}.{column}, such as {example!r}, do not fit its corrected type"
            subject += ", and count"
        if count:
            files = self._list_files(reader, table, rows)
            text = f"{subject} as missing{_write_files(files)}"
            yield ModelWarning("misfits", text, (table, column, count, example, *files), (table,), rows=int(str(count)))

    def _find_roles(self, reader: Reader, table: str) -> TableRoles:
        if table not in self._roles:
            schema = hide_file_column(self.files.tables[table], self._database.tables[table])
            self._roles[table] = TableRoles.of(reader, profile_table(reader, schema))
        return self._roles[table]

    def _describe_values(
        self, reader: Reader, tables: Sequence[TableRoles], inferred: InferredApplication | None
    ) -> Iterator[ModelWarning]:
        """Yield the warnings about infinite numbers, and about totals in the main table that no load has checked."""
        main = tables[0].profile
        if inferred is not None:
            totals: Sequence[str] = inferred.warnings
        else:
            source = self.files.tables[main.name].source
            is_checked = source is None or "skip_totals" in FORMATS[format_of_files(source.format)].settings
            totals = [] if is_checked else [*describe_totals(reader, main)]
        declarations = inferred.study.declarations.values() if inferred and inferred.study else ()
        of_orders = {remark for declared in declarations for remark in declared.remarks}
        for text in totals:
            yield ModelWarning("order" if text in of_orders else "total", text, (*_FACTS.findall(text),), (main.name,))
        for profile in (table.profile for table in tables):
            for name, column in profile.columns.items():
                if any(map(isinf, column.range)):
                    rows = f"FROM {quote(profile.name)} WHERE isinf(TRY_CAST({quote(name)} AS DOUBLE))"
                    files = self._list_files(reader, profile.name, rows)
                    text = f"column {name!r} of {profile.name} has Infinity{_write_files(files)}"
                    text += ", so its sums and averages may be missing"
                    yield ModelWarning("infinite", text, (profile.name, name, *files), (profile.name,), columns=(name,))

    def _describe_late_texts(self, inferred: InferredApplication) -> Iterator[ModelWarning]:
        for table in inferred.tables:
            for name in list_text_columns(inferred, table):
                if self._database.tables[table.name].columns[name].type.numeric:
                    text = f"column {name!r} of {table.name} was loaded as numbers, so codes such as 1.10 and 1.1 are"
                    text += " equal until you open the files again"
                    yield ModelWarning("late-text", text, (table.name, name), (table.name,))


def _is_settled(warning: ModelWarning, corrected: Collection[tuple[str, str]]) -> bool:
    """Return whether a warning says that a column was loaded as text, although the user has chosen its type since."""
    return warning.kind == "text-column" and (*warning.tables, *warning.columns) in corrected


def _write_files(names: Sequence[str]) -> str:
    return f" (in {join_names(names)})" if names else ""


def _count_matches(reader: Reader, tree: JoinTree, join: Join) -> _JoinCounts:
    assert join.reference is not None
    parent = tree.joins[join.path[:-1]]
    has_key = " AND ".join(f"{quote(parent.alias)}.{quote(name)} IS NOT NULL" for name in join.reference.source_columns)
    keys = _write_keys(join)
    counts = f"count({keys[0]}), count(*) FILTER ({has_key} AND {keys[0]} IS NULL)"
    reached = f"count(DISTINCT row({', '.join(keys)})) FILTER ({keys[0]} IS NOT NULL)"
    (row,) = reader.rows(f"SELECT {counts}, {reached} FROM {tree.from_clause(tree.needed([join.path]))}")
    return _JoinCounts(*(int(str(count)) for count in row))


def _write_keys(join: Join) -> list[str]:
    assert join.reference is not None
    return [f"{quote(join.alias)}.{quote(name)}" for name in join.reference.target_columns]


def _describe_unreached(
    reader: Reader,
    tree: JoinTree,
    joins: Sequence[Join],
    counts: Mapping[Path, _JoinCounts],
    roles: Mapping[str, TableRoles],
) -> Iterator[ModelWarning]:
    """Yield a warning for each joined table with rows that the cube never shows.

    It is a minor one for a list of things of which most are used, such as products of which some were never sold.
    """
    main = tree.base.name
    for name in dict.fromkeys(join.table.name for join in joins):
        ways = [join for join in joins if join.table.name == name]
        reached = counts[ways[0].path].reached
        if len(ways) > 1:
            keys = [f"WHERE {_write_keys(way)[0]} IS NOT NULL" for way in ways]
            assert ways[0].reference is not None
            columns = [*map(quote, ways[0].reference.target_columns)]
            queries = (
                f"SELECT {', '.join(f'{quote(way.alias)}.{column}' for column in columns)}"
                f" FROM {tree.from_clause(tree.needed([way.path]))} {condition}"
                for way, condition in zip(ways, keys, strict=True)
            )
            reached = int(str(reader.rows(f"SELECT count(*) FROM ({' UNION '.join(queries)})")[0][0]))
        rows = int(str(reader.rows(f"SELECT count(*) FROM {tree.source(name)}")[0][0]))
        if reached < rows:
            amounts = [role.column.name for role in roles[name].having(Use.SUM)]
            verb, pronoun = ("is", "it") if rows - reached == 1 else ("are", "them")
            text = f"{rows - reached:,} of the {rows:,} rows of {name} {verb} not in the cube"
            text += f", because no row of the main table refers to {pronoun}"
            if amounts:
                text += f". Totals of {join_names(amounts)} leave {pronoun} out"
            is_minor = not amounts and 2 * reached >= rows
            yield ModelWarning("unreached", text, (name, reached, rows), (main, name), is_minor, rows=rows - reached)


def _describe_unmatched(
    model: CubeModel, joins: Sequence[Join], counts: Mapping[Path, _JoinCounts]
) -> Iterator[ModelWarning]:
    """Yield a warning for each join that finds nothing for some rows, as after a new product was sold."""
    for join in joins:
        if unmatched := counts[join.path].unmatched:
            assert join.reference is not None
            subject = "1 row of the cube has" if unmatched == 1 else f"{unmatched:,} rows of the cube have"
            text = f"{subject} a value of {', '.join(join.reference.source_columns)} that is not in {join.table.name}"
            measures = [caption for caption, part in _list_aggregates(model) if join.path in part.joins]
            if measures:
                text += f", so {join_names(dict.fromkeys(measures))} may be too low"
            tables = _list_tables(model, join.path)
            yield ModelWarning("unmatched", text, (*join.path, unmatched), tables, not measures, rows=unmatched)


def _list_aggregates(model: CubeModel) -> Iterator[tuple[str, AggregateMeasure]]:
    """Yield the aggregations behind each visible measure, with the caption of that measure."""
    for name in model.measure_names:
        measure = model.measures[name]
        if measure.visible:
            parts = built_on([name], model.measures)
            yield from ((measure.caption or name, part) for part in parts if isinstance(part, AggregateMeasure))


def _list_tables(model: CubeModel, path: Path) -> tuple[str, ...]:
    return tuple(model.joins.joins[path[:length]].table.name for length in range(len(path) + 1))


def _find_level(model: CubeModel, column: str) -> str:
    """Return the caption of the level with a column of the main table, or an empty text."""
    levels = (level for level in model.levels if level.visible and level.expression.text == column_text(column))
    return next((level.caption or level.name for level in levels), "")
