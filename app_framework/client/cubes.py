"""The cubes of a node or a cluster."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from functools import wraps
from html import escape
from inspect import Parameter, signature
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar
from urllib.parse import quote, urlencode

from app_framework._internal.deprecation import renamed_argument
from app_framework._internal.format import seconds_of
from app_framework._internal.row_json import write_values
from app_framework.client.answer import Answer, CellRows
from app_framework.client.answer_source import AnswerSource
from app_framework.client.cube_writes import CubeCommit, WrittenVersions
from app_framework.client.description import (
    Document,
    LevelTypes,
    MeasureNames,
    cube_html,
    cube_text,
    cubes_html,
    cubes_in,
    cubes_text,
    levels_of,
)
from app_framework.client.distribution import CubeDistribution
from app_framework.client.errors import ProblemError, problem_error
from app_framework.client.frames import read_arrow, warn, write_arrow
from app_framework.client.query_document import Names, Order, Where, json_value, names, query_document
from app_framework.client.text import missing_text, terminal_width
from app_framework.errors import plain_words

if TYPE_CHECKING:
    import pyarrow

    from app_framework.client.client import Client
    from app_framework.client.following import Following

P = ParamSpec("P")
T = TypeVar("T")
ARROW = "application/vnd.apache.arrow.stream"
XLSX = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
TRAVEL_S = 5.0
"""Seconds to wait for an answer beyond the time limit of the node."""

DISPLAY_S = 3.0
"""Seconds to wait for the description of a cube that a shell or notebook shows."""


class Cubes(Mapping[str, "Cube"]):
    """The cubes by name: ``client.cubes["tpch"]`` or ``client.cubes.tpch``. Interactive shells complete the names.

    Args:
        client: sends the requests.
    """

    def __init__(self, client: Client) -> None:
        self._written = WrittenVersions()
        self._client = client

    def discovery(self) -> dict[str, Any]:
        """Return every catalog with its cubes: dimensions, hierarchies, levels and measures."""
        found: dict[str, Any] = self._client.get_json("/cubes")
        return found

    def query_all(self, questions: Sequence[Mapping[str, Any]]) -> list[Answer | ProblemError]:
        """Send several queries in one request. A failed query has an error in the place of its answer.

        Args:
            questions: the queries, each with its ``cube`` and the arguments of `Cube.query`.

        Raises:
            ProblemError: if there are too many queries.
            UnavailableProblemError: if the node is too busy to answer any of them.
        """
        queries = [query_document(**each) for each in questions]
        limit_s = max((_time_limit_s(self._client, query) for query in queries), default=None)
        sent = [self._written.require(str(each.get("cube")), each) for each in queries]
        body = self._client.post("/cubes/query", sent, replaces=True, timeout_s=limit_s)
        answers = json.loads(body, parse_float=Decimal)
        url = f"{self._client.url}/cubes/query"
        return [
            problem_error(url, int(answer["status"]), answer)
            if "code" in answer
            else self[query.pop("cube")]._attach(Answer(answer), query)
            for query, answer in zip(queries, answers, strict=True)
        ]

    def __getitem__(self, name: str) -> Cube:
        """Return a cube. If it does not exist, its first request fails."""
        return Cube(self._client, name)

    def __getattr__(self, name: str) -> Cube:
        """Return an existing cube."""
        if name.startswith("_"):
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
        cube = self[name]
        try:
            cube.discovery()
        except ProblemError as problem:
            raise AttributeError(str(problem)) from problem
        return cube

    @renamed_argument("key", to="name")
    def get(self, name: str = "", default: Any = None) -> Any:
        """Return a cube, or the default if it does not exist."""
        return self[name] if self.__contains__(name) else default

    def __contains__(self, name: object) -> bool:
        return name in [*self]

    def __iter__(self) -> Iterator[str]:
        yield from (str(cube["name"]) for cube in cubes_in(self.discovery()))

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *(name for name in self._ipython_key_completions_() if name.isidentifier())]

    def __repr__(self) -> str:
        """Return the cubes as a table, for an interactive shell."""
        return or_reason(f"Cubes of {self._client.url}", lambda: cubes_text(self._read(), terminal_width()))

    def _repr_html_(self) -> str:
        """Return the cubes as a tree, for a notebook. All texts are escaped."""
        title = f"Cubes of {self._client.url}"
        return or_reason(title, lambda: cubes_html(title, self._read()), escape)

    def _ipython_key_completions_(self) -> list[str]:
        """Return the names that a shell completes in the brackets, or none if the node does not answer."""
        try:
            return [str(cube["name"]) for cube in self._read()]
        except Exception:  # completion never fails
            return []

    def _read(self) -> list[Document]:
        """Return the descriptions of all cubes. A display waits less for them than a query."""
        return cubes_in(self._client.get_json("/cubes", timeout_s=DISPLAY_S))


def _with_parameters_of(
    arguments: Callable[Concatenate[Any, P], Document],
) -> Callable[[Callable[[Any, Document], T]], Callable[Concatenate[Any, P], T]]:
    """Give a method that takes a document the parameters of the method that makes the document of them."""

    def decorate(method: Callable[[Any, Document], T]) -> Callable[Concatenate[Any, P], T]:
        @wraps(method)
        def called(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
            return method(self, arguments(self, *args, **kwargs))

        me, *others = signature(arguments).parameters.values()
        called.__dict__["__signature__"] = signature(method).replace(  # for `help`
            parameters=[me.replace(kind=Parameter.POSITIONAL_OR_KEYWORD), *others]
        )
        return called

    return decorate


class Cube:
    """One cube.

    Args:
        client: sends the requests.
        name: the name of the cube.
    """

    def __init__(self, client: Client, name: str) -> None:
        self._client = client
        self._path = f"/cubes/{quote(name, safe='')}"
        self.name = name
        self._written = client.cubes._written

    def discovery(self) -> dict[str, Any]:
        """Return the dimensions, hierarchies, levels and measures of the cube."""
        found: dict[str, Any] = self._client.get_json(self._path)
        return found

    @property
    def measures(self) -> MeasureNames:
        """The names of the measures. The list also has an attribute for each of them."""
        return MeasureNames(self.name, (str(measure["name"]) for measure in self.discovery()["measures"]))

    @property
    def levels(self) -> LevelTypes:
        """The current types of the levels by full name, and an attribute with the short name of each level."""
        return LevelTypes(self.name, levels_of(self.discovery()))

    @property
    def distribution(self) -> CubeDistribution:
        """The distribution of the cube on the node that the client was created with."""
        return CubeDistribution(self._client, self._path)

    def _question(
        self,
        /,
        measures: Names = (),
        levels: Names = (),
        *,
        where: Where | None = None,
        totals: str = "none",
        order: Order = (),
        limit: int | None = None,
        **more: Any,
    ) -> Document:
        """Return the document of a query. The methods below have these parameters.

        Raises:
            ValueError: if there is no measure; the message lists the measures of the cube.
        """
        if not names(measures):
            raise ValueError(f"name at least one measure of cube {self.name!r}: {', '.join(self.measures)}")
        return query_document(measures, levels, where, order, totals=totals, limit=limit, **more)

    def _cell(
        self,
        /,
        coordinates: Mapping[str, Any] | None = None,
        *,
        columns: Names = (),
        where: Where | None = None,
        limit: int | None = None,
        **more: Any,
    ) -> Document:
        """Return the document of a drillthrough. The methods for it have these parameters."""
        query = {"coordinates": dict(coordinates or {}), "columns": names(columns), **more}
        optional = {"where": where, "limit": limit}
        return {key: json_value(value) for key, value in (query | optional).items() if value is not None}

    @_with_parameters_of(_question)
    def query(self, query: Document) -> Answer:  # noqa: D417 (users see the parameters of `_question`)
        """Query measures by levels.

        Args:
            measures: the measure to compute, or several.
            levels: the level to group by, or several.
            where: a filter for each level or hierarchy. Members can also be columns of data frames.
            totals: ``none``, ``grand`` or ``all``.
            order: a measure or level to sort by, or several, the most important first. ``"-flights"`` is descending.
            limit: the most rows without totals.
            **more: further fields of a query: ``having``, ``any``, ``define``, ``all_members``, ``time_zone``, ``top``,
                ``offset``, ``branch``, ``version``, ``min_version``, ``timeout``, ``unavailable``.

        Raises:
            ProblemError: if the query has mistakes. The attribute ``errors`` lists all of them.
            UnavailableProblemError: if a required node does not answer.
        """
        return self._attach(Answer.of_json(self.ask("query", query)), query)

    @_with_parameters_of(_question)
    def follow(self, query: Document) -> Following:
        """Run a continuous query: iterate over its answers, one at once and one after each commit that changes it.

        Raises:
            MissingLibraryError: if websockets is not installed.
            UnreachableError: if no node answers.
            ProblemError: if the node refuses. Mistakes in the query are raised with the first answer.
        """
        from app_framework.client.following import Following

        return Following(self._client, self._path, self._written.require(self.name, query))

    @_with_parameters_of(_question)
    def query_arrow(self, query: Document) -> pyarrow.Table:
        """Run a query and transfer its answer as Arrow, which is faster for many rows. The last column is ``grouping``.

        Raises:
            MissingLibraryError: if pyarrow is not installed.
        """
        return self._ask_arrow("query", query)

    @_with_parameters_of(_question)
    def query_xlsx(self, query: Document) -> bytes:
        """Run a query and return its answer as a workbook for Excel and LibreOffice.

        ``Path("flights.xlsx").write_bytes(cube.query_xlsx("flights", "origin"))``
        """
        return self.ask("query", query, XLSX)

    @_with_parameters_of(_question)
    def explain(self, query: Document) -> dict[str, Any]:
        """Return how a query is answered: ``plan``, ``sql``, ``parameters``, ``nodes``, ``elapsed_ms``."""
        found: dict[str, Any] = json.loads(self.ask("explain", query))
        return found

    @_with_parameters_of(_cell)
    def drillthrough(self, cell: Document) -> CellRows:  # noqa: D417 (users see the parameters of `_cell`)
        """Return the rows that a cell counts.

        Args:
            coordinates: the member of each level that is not rolled up in the cell, for example from
                `Answer.coordinates`.
            columns: columns of the base table, or of others by their path. By default all columns of the base table.
            where: the filters of the query that returned the cell.
            limit: the most rows.
            **more: ``branch``, ``version``, ``timeout``.
        """
        return CellRows.of_json(self.ask("drillthrough", cell))

    @_with_parameters_of(_cell)
    def drillthrough_arrow(self, cell: Document) -> pyarrow.Table:
        """Return the rows that a cell counts, transferred as Arrow.

        Raises:
            MissingLibraryError: if pyarrow is not installed.
        """
        return self._ask_arrow("drillthrough", cell)

    @_with_parameters_of(_cell)
    def drillthrough_xlsx(self, cell: Document) -> bytes:
        """Return the rows that a cell counts as a workbook for Excel and LibreOffice."""
        return self.ask("drillthrough", cell, XLSX)

    def members(self, level: str, *, prefix: str | None = None, limit: int = 100, **more: Any) -> list[Any]:
        """Return the members of a level in their order, with None at the end.

        Decimals are floats, or `Decimal` if a float would lose digits.

        Args:
            level: the level, named as in a query.
            prefix: returns only texts that begin with this prefix.
            limit: the most members to return.
            more: ``branch`` and ``version``; the newest version of master unless given.
        """
        wanted = {"level": level, "limit": limit, **more} | ({"prefix": prefix} if prefix is not None else {})
        if versions := wanted.pop("min_version", None) or self._written.require(self.name, wanted).get("min-version"):
            wanted["min-version"] = json.dumps(versions)
        found = self._client.get_json(f"{self._path}/members?{urlencode(wanted)}")
        if found.get("partial"):
            warn(missing_text(found["missing"]))
        return list(found["members"])

    def insert(self, table: str, rows: Any, *, node: str | None = None, branch: str = "master") -> CubeCommit:
        """Insert rows through a query cube, which sends them to their nodes. Later queries of this client see them.

        Args:
            table: the name of the table.
            rows: dictionaries by column, a data frame or an Arrow table. A row replaces the one with the same key.
            node: the node for facts whose member has no owner yet, and for rows of ``local-tables``.
            branch: the branch to change.

        Raises:
            ProblemError: if nothing was written, for example with the code ``NO_OWNER``.
            UnavailableProblemError: if a node does not answer. With the code ``PARTLY_WRITTEN``, its ``facts`` list the
                ``written``, ``failed`` and ``unknown`` nodes.
        """
        if hasattr(rows, "__arrow_c_stream__"):
            return self._write(table, "rows", write_arrow(rows), node, branch, {"Content-Type": ARROW})
        return self._write(table, "rows", write_values(rows).encode(), node, branch, {})

    def delete(self, table: str, where: Where, *, node: str | None = None, branch: str = "master") -> CubeCommit:
        """Delete the rows that match all filters on every node with the table, or only on `node`. See `insert`."""
        return self._write(table, "delete", write_values({"where": json_value(where)}).encode(), node, branch, {})

    def _write(
        self, table: str, endpoint: str, body: bytes, node: str | None, branch: str, headers: Mapping[str, str]
    ) -> CubeCommit:
        wanted = urlencode({"branch": branch} | ({} if node is None else {"node": node}))
        path = f"{self._path}/tables/{quote(table, safe='')}/{endpoint}?{wanted}"
        done = self._client.post_json(path, body, headers=headers)
        self._written.note(self.name, branch, done["versions"])
        return CubeCommit(table, done["rows"], done["versions"])

    def ask(self, door: str, question: Mapping[str, Any], accept: str | None = None) -> bytes:
        """Return the undecoded answer of one of the cube's endpoints to a query.

        Args:
            door: the endpoint: ``query``, ``explain`` or ``drillthrough``.
            question: the query as a JSON document.
            accept: the wanted media type.
        """
        return self._ask(door, question, accept)[0]

    def _ask(self, endpoint: str, query: Mapping[str, Any], accept: str | None) -> tuple[bytes, str]:
        """Return an undecoded answer, and why it is partial if its format cannot say so."""
        if endpoint in ("query", "explain", "drillthrough"):
            query = self._written.require(self.name, query)
        return self._client._query(f"{self._path}/{endpoint}", query, accept, _time_limit_s(self._client, query))

    def _ask_arrow(self, endpoint: str, query: Document) -> pyarrow.Table:
        """Return an answer as Arrow. Few people read its metadata, so marks that they did not request are a warning."""
        body, note = self._ask(endpoint, query, ARROW)
        if note and query.get("unavailable") != "partial":
            warn(note)
        return read_arrow(body)

    def _attach(self, answer: Answer, query: Document) -> Answer:
        """Let an answer know its cube and its query."""
        answer._source = AnswerSource(self, query)
        return answer

    def __repr__(self) -> str:
        """Return the measures and levels as tables, for an interactive shell."""
        return or_reason(f"Cube {self.name!r} of {self._client.url}", lambda: cube_text(self._read(), terminal_width()))

    def _repr_html_(self) -> str:
        """Return the measures and levels as a tree, and a link to the Studio, for a notebook. All texts are escaped."""
        page = escape(f"{self._client.url}/studio{self._path}")
        link = f'<p><a href="{page}" target="_blank" rel="noopener">Open a pivot table in the Studio</a></p>'
        return or_reason(f"Cube {self.name!r} of {self._client.url}", lambda: cube_html(self._read()) + link, escape)

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            """Say which methods return data."""
            hint = (
                ""
                if name.startswith("_")
                else "; query(measures, levels) returns an answer, drillthrough() single rows"
            )
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}{hint}")

    def _read(self) -> Document:
        """Return the description of the cube. A display waits less for it than a query."""
        found: Document = self._client.get_json(self._path, timeout_s=DISPLAY_S)
        return found


def or_reason(title: str, show: Callable[[], str], quote: Callable[[str], str] = str) -> str:
    """Return the text of a display, or its title and the reason if the node does not return what it shows."""
    try:
        return show()
    except Exception as error:  # a display never fails
        return quote(f"<{title}: {plain_words(error)}>")


def _time_limit_s(client: Client, query: Mapping[str, Any]) -> float:
    """Return the seconds to wait for the answer to a query: those of the client, or more if the query has more time."""
    seconds = seconds_of(query.get("timeout"))
    return max(client.timeout_s, seconds + TRAVEL_S) if seconds else client.timeout_s
