"""Finds the files of a table that have the same rows, the same ids, or rows of the same period."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from app_framework._internal.tabular.quoting import literal, quote
from app_framework.files.errors import join_names
from app_framework.files.file_names import is_remote
from app_framework.files.formats import FORMATS
from app_framework.inference import column_words as w
from app_framework.inference.files.file_groups import (
    DataFile,
    columns_of,
    ends_with,
    remove_periods,
    remove_suffixes,
    split_sheet,
)
from app_framework.inference.files.file_periods import (
    COPY,
    DATE_OR_COPY,
    VERSION,
    FilePeriods,
    Timeline,
    name_file_series,
    write_dates,
)
from app_framework.inference.model import TableRoles
from app_framework.inference.opened.warning_kinds import ModelWarning
from app_framework.inference.profile import ColumnProfile, Reader
from app_framework.inference.roles import SPREADSHEET_DATE, Use

SETS_MAX = 5
"""The most sets of files with shared rows that get a warning each."""
SETS_READ_MAX = 10_000
IDS_MAX = 3
"""The most columns that are tried as the id of a row."""
ID_SETS_MAX = 30
"""The most sets of files whose ids are compared."""
LINES_MAX = 5
"""The most rows that an id has in a file, on average. An invoice has some lines, but a customer has many invoices."""
ROWS_PER_MEMBER_MIN = 5
"""The rows that the members of a level need on average, so that files do not differ in it by chance."""
SCENARIOS_MAX = 3
"""The most files that are versions of the same numbers, and named after them: actual, budget and forecast."""
REPEATED_SHARE_MIN = 0.1
"""The share of a file's rows that others must repeat under new ids. Fewer rows are alike by chance."""
REPLACED_SHARE_MIN = 0.75
"""The share of a file's rows that another one must repeat to be its copy or its correction."""
ADD_LEVEL = "give the source `file-column: file` and the cube a level for that column"

_THINGS = w.NUMBERED - {"category", "class", "employee", "group", "status", "type", "user"}
"""The things by which data is split into files. The others also tell versions and their authors apart."""
_PAYMENTS = frozenset({"pay", "paid", "payday", "paydate", "payment", "payroll", "payout", "billing", "billed"})
_POSITIONS = frozenset({"row", "rownum", "rowid", "line", "index", "idx", "seq", "sequence", "zeile"})
_STAGE = re.compile(r"(?<![^\W\d_])(?:draft|preliminary|original|old|new|latest|backup)(?![^\W\d_])")
"""The words that tell versions of a file apart, beside those of `COPY`."""
_DOWNLOAD = re.compile(r"\(\d+\)")
_SPAN_VALUES = ("low", "early", "middle", "late", "high")


@dataclass(frozen=True, slots=True)
class _SharedRows:
    files: tuple[str, ...]
    count: int  # the rows that each of them has
    columns: tuple[str, ...] = ()  # those in which they are equal, if they differ in others


class FileOverlaps:
    """Finds the rows that the files of one table may repeat.

    Args:
        roles: the roles of its columns.
        files: its files.
        file: the SQL of the file of a row.
        level: the caption of the level with their names; empty if the cube has none.
    """

    def __init__(self, roles: TableRoles, files: Sequence[DataFile], file: str, level: str) -> None:
        self._roles = roles
        self._tables = (roles.profile.name,)
        self._is_series = len({(file.series, name_file_series(file.name)) for file in files}) == 1
        self._level = level
        self._file = file
        self._file_count = len(files)
        self._files = files
        export_dates = _list_export_dates(roles, len(files))
        self._columns = _list_shared_columns(
            [name for name in roles.profile.columns if name not in export_dates], files
        )

    def describe(
        self, reader: Reader, rows: str, periods: FilePeriods, misdated: Collection[str]
    ) -> list[ModelWarning]:
        """Return all warnings. The periods of `misdated` files say nothing."""
        shared = self._find_shared_rows(reader, rows, self._columns)
        by_id = [*self._find_shared_ids(reader, rows, periods, shared)]
        copies = [*shared[:SETS_MAX], *by_id[:SETS_MAX]]
        replaced = _list_replaced(shared, by_id, periods.sizes)
        of_rows = self._describe_shared("shared-rows", shared, replaced)
        return [
            *(replace(own, are_copies={*map(periods.sizes.get, own.files)} == {own.rows}) for own in of_rows),
            *self._describe_shared("shared-ids", by_id, replaced),
            *self._describe_periods(reader, rows, periods, copies, misdated),
        ]

    def describe_shared_rows(self, reader: Reader, rows: str) -> list[ModelWarning]:
        """Return only the warnings about equal rows."""
        return [*self._describe_shared("shared-rows", self._find_shared_rows(reader, rows, self._columns), ())]

    def count_repeated_rows(self, reader: Reader, rows: str) -> int:
        """Return the number of rows that equal an earlier one, whatever their files are."""
        values = ", ".join(map(quote, self._columns))
        return int(str(reader.rows(f"SELECT count(*) - count(DISTINCT hash({values})) FROM {rows}")[0][0]))

    def _find_shared_rows(self, reader: Reader, rows: str, columns: Sequence[str]) -> list[_SharedRows]:
        """Return the sets of files with equal rows, the largest first. Equal rows within one file are legitimate."""
        file = self._file
        values = ", ".join(map(quote, columns))
        digest = f"hash({values})"
        # Only the rows whose digests are in several files have to be held in memory.
        suspects = f"SELECT {digest} FROM {rows} GROUP BY 1 HAVING min(hash({file})) <> max(hash({file}))"
        counted = (
            f"SELECT row({values}), {file}, count(*) FROM {rows}"
            f" WHERE {file} IS NOT NULL AND {digest} IN ({suspects}) GROUP BY 1, 2"
        )
        sets = (
            "SELECT array_to_string(list_sort(list(file)), chr(0)) AS files, min(copies) AS copies"
            f" FROM ({counted}) AS counted(content, file, copies) GROUP BY content HAVING count(*) > 1"
        )
        found = reader.rows(
            f"SELECT files, sum(copies) FROM ({sets}) GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT {SETS_READ_MAX}"
        )
        return [_SharedRows(tuple(str(files).split("\0")), int(str(count))) for files, count in found]

    def _find_shared_ids(
        self, reader: Reader, rows: str, periods: FilePeriods, equal: Sequence[_SharedRows]
    ) -> Iterator[_SharedRows]:
        """Yield the sets of files with further rows of the same id, date and amount, perhaps with a new status."""
        dates = [line.column for line in periods.dates if line.column in self._columns][:1]
        times = dates or [line.column for line in periods.parts]
        if not times:  # a rent has the same id and amount in each file
            return
        numbers = [role for role in self._roles.having(Use.SUM, Use.MEAN) if role.column.name in self._columns]
        numbers.sort(key=lambda role: (role.role is Use.MEAN, not w.has_word(role.column.words, w.AMOUNTS)))
        counts = {own.files: own.count for own in equal}
        named: set[tuple[str, ...]] = set()
        for column in self._list_ids()[:IDS_MAX]:
            columns = (column.name, *times, *(role.column.name for role in numbers[:1]))
            with_id = f"(FROM {rows} WHERE {quote(column.name)} IS NOT NULL)"
            for own in self._find_shared_rows(reader, with_id, columns)[:ID_SETS_MAX]:
                further = own.count - counts.get(own.files, 0)
                if further > 0 and own.files not in named and self._is_identity(reader, with_id, own.files, columns):
                    named.add(own.files)
                    yield _SharedRows(own.files, further, columns)

    def _list_ids(self) -> list[ColumnProfile]:
        """Return the columns that may identify a row and have some value twice, those with most values first."""
        ids = []
        for role in self._roles.having(Use.ID, Use.LEVEL, Use.MEAN, Use.OMITTED):
            column = role.column
            is_code = column.kind in ("text", "integer") and role.reason != SPREADSHEET_DATE
            is_named = role.role is Use.ID or w.has_word(column.words, w.CODES)
            is_repeated = column.name in self._columns and 1 < column.distinct != column.filled
            if is_code and is_repeated and (is_named or 2 * column.distinct >= column.rows):
                ids.append(column)
        return sorted(ids, key=lambda column: -column.distinct)

    def _is_identity(self, reader: Reader, rows: str, files: Sequence[str], columns: Sequence[str]) -> bool:
        """Return whether most ids that some files share have the same values in all of them.

        Line numbers and products are in many files too, but have the same date and amount only by chance.
        """
        key, *others = map(quote, columns)
        chosen = f"FROM {rows} WHERE {self._file} IN ({', '.join(map(literal, files))})"
        values = f"SELECT {key} AS id, {self._file} AS file, hash({', '.join(others)}) AS content {chosen}"
        copies = "count(*) OVER (PARTITION BY id, content) AS copies"
        counted = f"SELECT id, file, {copies} FROM (SELECT DISTINCT * FROM ({values}))"
        ids = (
            f"SELECT max(copies) > 1 AS is_same, count(*) AS uses FROM ({counted})"
            f" GROUP BY id HAVING count(DISTINCT file) = {len(files)}"
        )
        ((share, uses),) = reader.rows(f"SELECT avg(CAST(is_same AS INTEGER)), avg(uses) FROM ({ids})")
        column = self._roles.profile.columns[columns[0]]
        is_rare = 2 * column.distinct >= column.filled
        return float(str(share)) > (0.5 if is_rare else 0.9) and float(str(uses)) <= LINES_MAX * len(files)

    def _describe_shared(
        self, kind: str, shared: Sequence[_SharedRows], replaced: Collection[str]
    ) -> Iterator[ModelWarning]:
        """Yield the warnings about shared rows. They offer to leave out the `replaced` files."""
        filtering = f", or filter it out by the level {self._level}" if self._level else ""
        advice = "If exports overlap, delete these rows from all files but one"
        former = f"If one file replaces another, move the old one away{filtering}. {advice}"
        if shared and split_sheet(shared[0].files[0])[1]:
            advice = advice.replace(" file", " sheet")
            former = former.replace(" file", " sheet")
        ending = ""
        if kind == "shared-rows" and not write_dates(self._roles):
            ending = ". If they recur in each period, as a rent does, the total is right"

        def warn(cause: str, facts: tuple[object, ...], files: Sequence[str], count: int) -> ModelWarning:
            return ModelWarning(
                kind,
                f"{cause}. {advice}{ending}",
                facts,
                self._tables,
                files=(*files,),
                rows=count,
                removable=self._locate(name for name in files if name in replaced),
                other_texts=(f"{cause}. {former}{ending}",),
            )

        for rows in shared[:SETS_MAX]:
            same = f" with the same {', '.join(rows.columns)}" if rows.columns else ""
            subject = f"1 row{same}, which is" if rows.count == 1 else f"{rows.count:,} rows{same}, which are"
            times = "twice" if len(rows.files) == 2 else f"{len(rows.files):,} times"
            cause = f"{_list_files(rows.files)} share {subject} counted {times}"
            yield warn(cause, (*rows.files, rows.count), rows.files, rows.count)
        if others := shared[SETS_MAX:]:
            files = sorted({file for rows in others for file in rows.files})
            bound = "at least " if len(shared) == SETS_READ_MAX else ""
            count = sum(rows.count for rows in others)
            cause = f"further rows ({bound}{count:,}) are in more than one of {_list_files(files)}"
            yield warn(cause, ("further", *files, count), files, count)

    def _locate(self, labels: Iterable[str]) -> tuple[str, ...]:
        """Return the paths of the local files with some labels. A label is an end of its path, and of longer ones."""
        paths = sorted((file.path for file in self._files if not is_remote(file.name)), key=len)
        found = (next((path for path in paths if ends_with(path, label)), "") for label in labels)
        return tuple(filter(None, found))

    def _describe_periods(
        self, reader: Reader, rows: str, periods: FilePeriods, shared: Sequence[_SharedRows], misdated: Collection[str]
    ) -> Iterator[ModelWarning]:
        """Yield a warning about the files that have rows of the same period, unless a series is meant to."""
        dates = range(len(periods.dates))
        timelines = [*periods.dates, *periods.parts]
        if not dates and (self._is_series or not (timelines or self._roles.having(Use.SUM))):
            return
        files = [name for name in periods.sizes if name not in misdated]
        spans = _select_spans(files, periods, shared)

        def find(condition: str, spans: str = spans) -> list[str]:
            pairs = f'"#spans" a JOIN "#spans" b ON a.original <> b.original AND {condition}'
            order = "count(*) DESC, 1"  # a budget for twelve monthly files is named first
            found = reader.rows(f'WITH "#spans" AS ({spans}) SELECT a.name FROM {pairs} GROUP BY 1 ORDER BY {order}')
            return [str(name) for (name,) in found]

        names: list[str] = []
        if not self._is_series:
            overlapping = f"a.series <> b.series AND ({_write_overlap(timelines, len(dates))})"
            names = find(overlapping)
            if names and not any(VERSION.search(name.casefold()) for name in names):
                members, apart = self._write_partition(rows)
                names = find(f"{overlapping} AND NOT ({apart})", f"FROM ({spans}) JOIN ({members}) USING (name)")
                if names and (ids := self._list_unique_ids()):
                    suspects = _list_versions(names, files) | self._find_renumbered_files(reader, rows, ids)
                    names = [name for name in names if name in suspects]
        if dates:
            twins = find(f"a.series = b.series AND ({' OR '.join(map(_share_half, dates))})")
            # Numbered stores all have the same period. Among numbered downloads, a repeated one is the exception.
            if len(twins) < len(files) and len(twins) <= max(2, len(files) // 2):
                names = [*dict.fromkeys([*names, *twins])]
            elif len({tuple(DATE_OR_COPY.findall(name)) for name in twins}) == len(twins):
                # Dated exports are no stores. They repeat a period unless some date that varies in them moves on.
                same = (f"(a.low{n} = a.high{n} OR {_share_half(n)})" for n in dates)
                repeated = find(f"a.series = b.series AND {' AND '.join(same)}")
                names = [*dict.fromkeys([*names, *(name for name in repeated if name in twins)])]
        if len(doubtful := self._drop_distinct_files(reader, rows, names, files)) > 1:
            cause = "although their periods overlap" if timelines else "because they have the same columns"
            hint = f"group or filter by the level {self._level}" if self._level else ADD_LEVEL
            ending = f" are added up, {cause}. To tell them apart, {hint}"
            yield ModelWarning(
                "overlap",
                _list_files(doubtful) + ending,
                (*sorted(doubtful),),
                self._tables,
                files=(*doubtful,),
                removable=self._locate(doubtful),
                former_facts=((*sorted(names),),),
                other_texts=(_list_files(names) + ending,),
            )

    def _drop_distinct_files(self, reader: Reader, rows: str, names: Sequence[str], files: Sequence[str]) -> list[str]:
        """Return overlapping files without those whose ids show that they repeat no row. Versions of a file stay."""
        if not names:
            return []
        owners = {column: self._find_owners(reader, rows, column) for column in self._list_row_keys()}
        distinct = {name for own in owners.values() for name in own}
        # A payroll does repeat its rows on each payday.
        ids = [column for column, own in owners.items() if own and self._roles.profile.columns[column].kind != "date"]
        if ids:
            distinct -= self._find_renumbered_files(reader, rows, ids)
        suspects = _list_versions(names, files) | ({*names} - distinct)
        series = {name_file_series(name) for name in suspects}
        # A budget without ids overlaps the months, whatever ids these have.
        return [name for name in names if name in suspects or series - {name_file_series(name)}]

    def _find_renumbered_files(self, reader: Reader, rows: str, ids: Collection[str]) -> set[str]:
        """Return the files that share many rows apart from their `ids`, which an export may assign anew."""
        profiles = self._roles.profile.columns
        columns = [name for name in self._columns if name not in ids and not _is_row_number(profiles[name])]
        if not columns:
            return set()
        contents = (
            f"SELECT hash({', '.join(map(quote, columns))}) AS content, {self._file} AS file, count(*) AS uses"
            f" FROM {rows} WHERE {self._file} IS NOT NULL GROUP BY 1, 2"
        )
        shared = f"SELECT *, count(*) OVER (PARTITION BY content) > 1 AS is_shared FROM ({contents})"
        is_repeated = f"sum(uses) FILTER (is_shared) >= {REPEATED_SHARE_MIN} * sum(uses)"
        copies = f"SELECT file FROM shared GROUP BY 1 HAVING {is_repeated}"
        # The original of a short copy may be much longer.
        copied = f"SELECT content FROM shared WHERE file IN ({copies})"
        found = reader.rows(f"WITH shared AS ({shared}) SELECT DISTINCT file FROM shared WHERE content IN ({copied})")
        return {str(name) for (name,) in found}

    def _list_row_keys(self) -> list[str]:
        """Return the columns in which a repeated row would have the same value, and few other rows do."""
        ids = []
        for role in self._roles.roles.values():
            column = role.column
            is_code = column.kind in ("text", "integer") and role.reason != SPREADSHEET_DATE
            # The rows of a budget have other labels than those of the sales, so only a series trusts any such column.
            is_named = w.has_word(column.words, w.CODES) or (self._is_series and role.role is Use.ID)
            if is_code and is_named and not _is_row_number(column) and LINES_MAX * column.distinct >= column.filled:
                ids.append(column)
        ids.sort(key=lambda column: -column.distinct)
        dates = (role.column for role in self._roles.having(Use.DATE))
        paydays = [column for column in dates if self._is_series and _is_payday(column, self._file_count)]
        return [column.name for column in (*ids[:IDS_MAX], *paydays)]

    def _find_owners(self, reader: Reader, rows: str, column: str) -> set[str]:
        """Return the files in which nearly all rows have a value of a column, and none that another file has."""
        values = f"SELECT {quote(column)} AS id, {self._file} AS file, count(*) AS uses FROM {rows} GROUP BY 1, 2"
        shared = f"SELECT *, count(*) OVER (PARTITION BY id) > 1 AS is_shared FROM ({values}) WHERE file IS NOT NULL"
        is_filled = "sum(uses) FILTER (id IS NOT NULL) >= 0.9 * sum(uses)"
        found = reader.rows(
            f"SELECT file FROM ({shared}) GROUP BY 1 HAVING {is_filled} AND NOT bool_or(is_shared AND id IS NOT NULL)"
        )
        return {str(name) for (name,) in found}

    def _write_partition(self, rows: str) -> tuple[str, str]:
        """Return a query for the members in each file, and the condition that two files are about other things.

        The files of regions have other regions or other stores. One value for each file proves nothing by itself: it
        may be the scenario, or the author of a corrected export.
        """
        levels = [role.column for role in self._roles.having(Use.LEVEL, Use.FLAG)]
        lists = []
        apart = []
        for n, column in enumerate(level for level in levels if ROWS_PER_MEMBER_MIN * level.distinct <= level.filled):
            name = quote(column.name)
            lists.append(f", list(DISTINCT lower(CAST({name} AS VARCHAR))) FILTER ({name} IS NOT NULL) AS members{n}")
            is_part = f"len(a.members{n}) > 1 AND len(b.members{n}) > 1"
            if column.distinct > SCENARIOS_MAX:
                is_part += (
                    f" OR (contains(lower(a.name), a.members{n}[1]) AND contains(lower(b.name), b.members{n}[1]))"
                )
            if w.has_word(column.words, _THINGS):
                is_part = "true"
            apart.append(f"coalesce(({is_part}) AND NOT list_has_any(a.members{n}, b.members{n}), false)")
        members = f"SELECT {self._file} AS name{''.join(lists)} FROM {rows} GROUP BY 1"
        return members, " OR ".join(["false", *apart])

    def _list_unique_ids(self) -> list[str]:
        codes = (column for column in self._roles.profile.columns.values() if w.has_word(column.words, w.CODES))
        unique = (column for column in codes if column.is_unique and column.kind in ("text", "integer"))
        return [column.name for column in unique if not _is_row_number(column)]


def _list_replaced(equal: Sequence[_SharedRows], by_id: Sequence[_SharedRows], sizes: Mapping[str, int]) -> set[str]:
    """Return the files of which another one has most rows. Without any other file, rows of its own would be lost."""
    shared = Counter[tuple[str, ...]]()
    for rows in (*equal, *by_id):
        shared[rows.files] += rows.count
    return {name for files, count in shared.items() for name in files if count >= REPLACED_SHARE_MIN * sizes[name]}


def _select_spans(files: Sequence[str], periods: FilePeriods, shared: Sequence[_SharedRows]) -> str:
    """Return a query for the series and the spans of each file."""
    sizes = periods.sizes
    # The warning about their shared rows says more about a copy and its original.
    copies = [set(own.files) for own in shared if 2 * own.count > min(map(sizes.__getitem__, own.files))]
    originals = [next((min(own) for own in copies if name in own), name) for name in files]
    texts = {"name": files, "series": [*map(name_file_series, files)], "original": originals}
    columns = [f"{_unnest(map(literal, values), 'VARCHAR')} AS {name}" for name, values in texts.items()]
    for place, line in enumerate([*periods.dates, *periods.parts]):
        for value in _SPAN_VALUES:
            numbers = (repr(getattr(line.spans[name], value)) if name in line.spans else "NULL" for name in files)
            columns.append(f"{_unnest(numbers, 'DOUBLE')} AS {value}{place}")
    return f"SELECT {', '.join(columns)}"


def _write_overlap(timelines: Sequence[Timeline], date_count: int) -> str:
    """Return the SQL condition that many rows of two files are of the same time.

    Due dates reach into the next month, and times of exports never overlap, so no single date decides.
    """
    varying = [place for place in range(date_count) if timelines[place].varies_in_files]
    deciding = [*(varying or range(date_count)), *range(date_count, len(timelines))]
    conditions = ["true"]
    for n in deciding:
        half = f"a.middle{n} BETWEEN b.low{n} AND b.high{n} OR b.middle{n} BETWEEN a.low{n} AND a.high{n}"
        quarters = (
            f"a.late{n} >= b.low{n} AND a.early{n} <= b.high{n} AND b.late{n} >= a.low{n} AND b.early{n} <= a.high{n}"
        )
        conditions.append(f"coalesce({half} OR ({quarters}), true)")
    alike = [
        f"4 * abs(a.middle{n} - b.middle{n}) < greatest(a.late{n} - a.early{n}, b.late{n} - b.early{n})"
        for n in varying
    ]
    return " OR ".join([" AND ".join(conditions), *alike[:1]])


def _share_half(place: int) -> str:
    """Return the SQL condition that two files share more than half of the longer of their spans."""
    shared = f"least(a.high{place}, b.high{place}) - greatest(a.low{place}, b.low{place})"
    span = f"greatest(a.high{place} - a.low{place}, b.high{place} - b.low{place})"
    return f"(a.low{place} + b.low{place} IS NOT NULL AND 2 * ({shared}) > {span})"


def _list_export_dates(roles: TableRoles, file_count: int) -> list[str]:
    """Return the dates with at most one value for each file, such as the time of its export, if rows have their own."""
    dates = [role.column for role in roles.having(Use.DATE)]
    of_files = [column for column in dates if column.distinct <= file_count]
    if len(of_files) == len(dates):
        return []
    return [column.name for column in of_files if not _is_payday(column, file_count)]


def _is_payday(column: ColumnProfile, file_count: int) -> bool:
    """Return whether the one date of each file is that of its payments. Its values look like those of an export."""
    return column.distinct <= file_count and not _PAYMENTS.isdisjoint(column.words)


def _is_row_number(column: ColumnProfile) -> bool:
    """Return whether a column has the position of a row in its export, which says nothing about its content."""
    words = {*column.words}
    is_named = column.words in w.ROW_NUMBERS or bool(words & _POSITIONS and words <= _POSITIONS | w.CODES)
    return column.kind == "integer" and is_named


def _list_versions(names: Sequence[str], files: Sequence[str]) -> set[str]:
    """Return those of some `names` that differ from another one only in a version, or in the mark of a copy."""
    downloads = Counter(_DOWNLOAD.sub("", remove_suffixes(name)).strip() for name in files)
    originals: dict[str, set[str]] = {}
    for name in names:
        stem = remove_suffixes(name)
        unnumbered = _DOWNLOAD.sub("", stem).strip()
        is_undated = not VERSION.search(stem) and remove_periods(unnumbered) == unnumbered
        if unnumbered != stem and is_undated and downloads[unnumbered] > SCENARIOS_MAX:
            continue  # downloads of other periods are numbered, too
        original = VERSION.sub("", _STAGE.sub("", COPY.sub("", stem)))
        originals.setdefault(re.sub(r"[\W_]+", " ", original).strip(), set()).add(name)
    return {name for versions in originals.values() if len(versions) > 1 for name in versions}


def _list_shared_columns(columns: Collection[str], files: Sequence[DataFile]) -> list[str]:
    """Return the columns by which rows are compared: not those that files lack, nor an index without a name."""
    heads = [file.head.columns for file in files if file.head]
    known = columns_of(files)
    ignored = known - known.intersection(*heads)
    if heads and not FORMATS[files[0].format].objects:
        ignored |= {"column0"} - known
    return [name for name in columns if name.casefold() not in ignored] or [*columns]


def _list_files(names: Sequence[str]) -> str:
    return " and ".join(names) if len(names) == 2 else join_names(names)


def _unnest(values: Iterable[str], kind: str) -> str:
    return f"unnest(CAST([{', '.join(values)}] AS {kind}[]))"
