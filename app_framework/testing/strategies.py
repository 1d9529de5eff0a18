"""Hypothesis strategies for models, rows, their distribution and queries, to compare distributed cubes with one cube.

from hypothesis import given
from app_framework.testing import strategies

@given(strategies.distributed_cubes())
def test_world_equals_its_parts(case):
    with DistributionTestHelper() as distribution:
        case.check(distribution)

Random floats have exact sums, so that the order of addition does not matter.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from app_framework.errors import FrameworkError
from app_framework.olap.errors import QueryError
from app_framework.olap.model.aggregation import AGGREGATIONS, Aggregation
from app_framework.olap.query import CubeQuery

if TYPE_CHECKING:
    from hypothesis.strategies import DrawFn, SearchStrategy

    from app_framework.testing.cubes.results import Asking
    from app_framework.testing.distribution_helper import DistributionTestHelper
    from app_framework.testing.nodes.distribution_nodes import QueryNode


class HypothesisMissingError(FrameworkError, ImportError):
    """Raised when hypothesis, which creates the models, is not installed."""

    def __str__(self) -> str:
        return "app_framework.testing.strategies needs hypothesis: pip install hypothesis"


try:
    from hypothesis import strategies as st
except ImportError as error:
    raise HypothesisMissingError from error

__all__ = [
    "DistributedCase",
    "GeneratedModel",
    "HypothesisMissingError",
    "aggregating",
    "distributed_cubes",
    "models",
    "questions",
    "rows",
    "splits",
]

Row = Mapping[str, object]
QueryDocument = Mapping[str, Any]
CITIES = {"Graz": "AT", "Wien": "AT", "Bern": "CH", "Genf": None, "": "CH", "É": "FR"}
WORDS = ("", "a", "A", "ab", "b", "é", "Ω", "\U0001f6e9", "z'\"z")
NODES_MAX = 5
ROWS_MAX = 14
QUERIES_MAX = 6


@dataclass(frozen=True)
class DistributedCase:
    """A model, its rows on several nodes, and queries."""

    model: GeneratedModel  # the model of every node
    parts: tuple[tuple[Row, ...], ...]  # the rows of each node
    questions: tuple[QueryDocument, ...] = ()  # the queries as documents of `CubeQuery`
    overlap: bool = False  # whether several nodes have the same rows
    later: tuple[int, ...] = ()  # the number of rows of each node that are inserted after some of the queries

    def open(self, distribution: DistributionTestHelper) -> QueryNode:
        """Create the nodes ``n0``, ``n1``, …, and return the query node ``world``."""
        model = self.model
        for number, rows in enumerate(self._parts(later=False)):
            distribution.data_node(
                f"n{number}",
                {"facts": rows},
                columns={"facts": model.columns},
                cube="facts",
                derive=False,
                dimensions=model.dimensions,
                measures=model.measures,
            )
        applications = {"app": [model.distributing]}
        return distribution.query_node("world", applications, data_overlap=self.overlap, measures=model.world_measures)

    def check(self, distribution: DistributionTestHelper) -> None:
        """Compare the query node with one cube over all rows, before and after the remaining rows are inserted.

        Raises:
            ResultMismatchError: if their results differ.
            AssertionError, QueryError: if only one of them returns a result.
        """
        world = self.open(distribution)
        half = len(self.questions) // 2 if any(self.later) else 0
        self._compare(world, distribution, self.questions[:half])
        for number, rows in enumerate(self._parts(later=True)):
            if rows:
                distribution.commit(f"n{number}", "facts", rows)
        self._compare(world, distribution, self.questions[half:])

    def _compare(
        self, world: QueryNode, distribution: DistributionTestHelper, questions: Sequence[QueryDocument]
    ) -> None:
        if questions:
            oracle = distribution.oracle().with_measures(self.model.world_measures)
            for query in questions:
                check_same(world, oracle, CubeQuery.parse(query))

    def _parts(self, *, later: bool) -> list[tuple[Row, ...]]:
        cuts = [len(rows) - late for rows, late in zip(self.parts, self.later or [0] * len(self.parts), strict=True)]
        return [rows[cut:] if later else rows[:cut] for rows, cut in zip(self.parts, cuts, strict=True)]


def check_same(world: Asking, oracle: Asking, question: CubeQuery) -> None:
    """Send the same query to both cubes. They must return the same result or refuse for the same reasons.

    Raises:
        ResultMismatchError: if their results differ.
        QueryError: if only one of them refuses.
    """
    try:
        expected = oracle.ask(question)
    except QueryError as refused:
        try:
            answer = world.ask(question)
        except QueryError as error:
            if _collect_reasons(error) != _collect_reasons(refused):
                raise
            return
        raise AssertionError(f"{question} is to be refused ({refused}) and was answered:\n{answer!r}") from refused
    world.ask(question).assert_equals(expected)


def distributed_cubes(nodes_max: int = NODES_MAX, questions_max: int = QUERIES_MAX) -> SearchStrategy[DistributedCase]:
    """Return a strategy for models with rows and queries, up to these numbers of nodes and queries."""

    @st.composite
    def case(draw: DrawFn) -> DistributedCase:
        model = draw(models())
        found = draw(rows())
        copies = draw(st.sampled_from([1, 1, 1, 2]))
        parts = draw(splits(found, model.distributing, nodes_max, copies))
        # Copies of a row must always be equal, so with copies all rows are inserted at the start.
        later = tuple(draw(st.integers(0, len(part))) for part in parts) if copies == 1 else ()
        queries = draw(st.lists(questions(model), min_size=3, max_size=questions_max))
        return DistributedCase(model, parts, tuple(queries), copies > 1, later)

    return case()


def models() -> SearchStrategy[GeneratedModel]:
    """Return a strategy for models over the columns of `rows`, with every kind of level, measure and calculation."""
    return st.composite(draw_model)()


def rows(rows_max: int = ROWS_MAX) -> SearchStrategy[list[Row]]:
    """Return a strategy for rows with nulls, texts that are hard to sort, decimals, dates and large integers."""

    def maybe(strategy: SearchStrategy[Any]) -> SearchStrategy[Any]:
        return st.one_of(st.none(), strategy)

    values = {
        "city": maybe(st.sampled_from(sorted(CITIES))),
        "shop": maybe(st.integers(0, 4)),
        "word": maybe(st.sampled_from(WORDS)),
        "flag": maybe(st.booleans()),
        "day": maybe(st.dates(date(2024, 1, 30), date(2024, 3, 2))),
        "period": st.integers(2023, 2025),
        "small": maybe(st.integers(-32_768, 32_767)),
        "big": maybe(st.integers(-(2**56), 2**56)),
        "price": maybe(st.integers(-(10**6), 10**6).map(lambda cents: Decimal(cents).scaleb(-2))),
        "weight": maybe(st.integers(-8_000, 8_000).map(lambda eighths: eighths / 8)),
    }

    eighth = st.integers(-800, 800).map(lambda eighths: eighths / 8)
    values["sizes"] = maybe(st.lists(maybe(eighth), min_size=3, max_size=3))

    def with_country(row: dict[str, object]) -> Row:
        return {**row, "country": CITIES.get(str(row["city"])) if row["city"] is not None else None}

    return st.lists(st.fixed_dictionaries(values).map(with_country), max_size=rows_max)


def splits(
    found: Sequence[Row], column: str, nodes_max: int = NODES_MAX, copies: int = 1
) -> SearchStrategy[tuple[tuple[Row, ...], ...]]:
    """Return a strategy that distributes rows to two or more nodes. All rows of one member are on the same node.

    Args:
        found: the rows.
        column: the column that the distributing level reads.
        nodes_max: the most nodes.
        copies: the most nodes that have the same row.
    """

    @st.composite
    def split(draw: DrawFn) -> tuple[tuple[Row, ...], ...]:
        nodes = draw(st.integers(2, nodes_max))
        some = st.lists(st.integers(0, nodes - 1), min_size=1, max_size=copies, unique=True)
        homes = {member: draw(some) for member in dict.fromkeys(row[column] for row in found)}
        return tuple(tuple(row for row in found if node in homes[row[column]]) for node in range(nodes))

    return split()


def questions(model: GeneratedModel) -> SearchStrategy[QueryDocument]:
    """Return a strategy for queries to a generated model, with filters, totals, order, limits and top rows."""

    def maybe(strategy: SearchStrategy[Any]) -> SearchStrategy[Any]:
        return st.one_of(st.none(), strategy)

    filters = st.fixed_dictionaries({}, optional=_build_filters(model, maybe))
    names = sorted([*model.measures, *model.world_measures])

    @st.composite
    def question(draw: DrawFn) -> QueryDocument:
        levels = draw(st.lists(st.sampled_from(model.levels), max_size=3, unique=True))
        measures = draw(st.lists(st.sampled_from(names), min_size=1, max_size=4, unique=True))
        totals = draw(st.sampled_from(["none", "grand", "all"]))
        if totals != "none":
            levels = [level for level in levels if level not in model.slicing]
        sortable = [*levels, *(name for name in measures if name in model.exact)]
        order = st.fixed_dictionaries({"by": st.sampled_from(sortable or ["-"]), "descending": st.booleans()})
        query: dict[str, Any] = {
            "measures": measures,
            "levels": levels,
            "where": draw(filters),
            "totals": totals,
            "order": draw(st.lists(order, max_size=2 if sortable else 0)),
            "limit": draw(maybe(st.integers(0, 5))),
            "offset": draw(st.sampled_from([0, 0, 0, 1, 3])),
        }
        has_top = draw(st.sampled_from([True, False, False, False]))
        if levels and has_top:
            per = draw(st.lists(st.sampled_from(levels), min_size=1, max_size=2, unique=True))
            query["top"] = {"count": draw(st.integers(0, 3)), "per": per}
        return query

    return question()


def _build_filters(
    model: GeneratedModel, maybe: Callable[[SearchStrategy[Any]], SearchStrategy[Any]]
) -> dict[str, SearchStrategy[Any]]:
    """Return the possible filters for each level of the model."""
    cities = maybe(st.sampled_from(sorted(CITIES)))
    words = maybe(st.sampled_from(WORDS))
    days = st.dates(date(2024, 1, 28), date(2024, 3, 4)).map(str)
    negated = st.fixed_dictionaries({"not": st.lists(words, max_size=3)})
    found: dict[str, SearchStrategy[Any]] = {
        "city": st.one_of(cities, st.lists(cities, max_size=4), st.fixed_dictionaries({"prefix": st.just("G")})),
        "country": maybe(st.sampled_from(["AT", "CH"])),
        "shop": st.one_of(maybe(st.integers(0, 5)), st.fixed_dictionaries({"from": st.integers(0, 4)})),
        "word": st.one_of(words, st.lists(words, max_size=3), negated),
        "flag": maybe(st.booleans()),
        "day": st.fixed_dictionaries({"from": days, "to": days}),
        "period": st.integers(2023, 2025),
        "price": st.fixed_dictionaries({"from": st.integers(-5000, 5000)}),
    }
    paths = st.lists(st.tuples(maybe(st.sampled_from(["AT", "CH"])), cities).map(list), max_size=2)
    applicable = {name: strategy for name, strategy in found.items() if name in model.levels}
    return {**applicable, "City": st.fixed_dictionaries({"path": paths})} if "City" in model.dimensions else applicable


def _collect_reasons(error: QueryError) -> set[tuple[str, str]]:
    return {(problem.code, problem.field) for problem in error.problems}


COLUMNS: Mapping[str, str] = {
    "city": "varchar",
    "country": "varchar",
    "shop": "integer",
    "word": "varchar",
    "flag": "boolean",
    "day": "date",
    "period": "integer",
    "small": "smallint",
    "big": "bigint",
    "price": "decimal(12,2)",
    "weight": "double",
    "sizes": "double[]",
}

DIMENSIONS: Mapping[str, object] = {
    "City": ["country", "city"],
    "Shop": ["shop"],
    "Word": {"levels": {"word": {"column": "word", "order": {"by": "length(word)", "descending": True}}}},
    "Flag": ["flag"],
    "Day": {"levels": {"month": "month(day)", "day": "day"}},
    "Period": {"levels": ["period"], "slicing": True},
    "Price": ["price"],
}
PLAIN_WORD: object = ["word"]

LEVELS: Mapping[str, Sequence[str]] = {
    "City": ["country", "city"],
    "Shop": ["shop"],
    "Word": ["word"],
    "Flag": ["flag"],
    "Day": ["month", "day"],
    "Period": ["period"],
    "Price": ["price"],
}
DISTRIBUTING = ("city", "shop", "word", "flag", "day")


def aggregating(known: Aggregation, of: str) -> Mapping[str, object]:
    """Return a measure with an aggregation of a column or expression, and with all options that it needs."""
    argument = [of] * known.factors if known.factors > 1 else of
    return {known.name: argument, **dict.fromkeys(known.columns, of), **dict.fromkeys(known.fractions, 0.5)}


AGGREGATES: Mapping[str, Mapping[str, object]] = {
    **{name: aggregating(known, "month(day)") for name, known in AGGREGATIONS.items()},
    "rows": {"count": "*"},
    "words": {"count": "word"},
    "big_sum": {"sum": "big"},
    "price_sum": {"sum": "price"},
    "weight_sum": {"sum": "weight"},
    "area": {"sum": "small * small"},
    "value": {"sum": "price * small"},
    "price_avg": {"avg": "price"},
    "weight_avg": {"avg": "weight"},
    "price_median": {"median": "price"},
    "weight_quantile": {"quantile": "weight", "q": 0.9},
    "big_min": {"min": "big"},
    "word_max": {"max": "word"},
    "day_max": {"max": "day"},
    "shops": {"count_distinct": "shop"},
    "cities": {"count_distinct": "city"},
    "prices": {"count_distinct": "price"},
    "about_words": {"approx_count_distinct": "word"},
    "weight_deviation": {"stddev": "weight"},
    "turnover": {"sum_product": ["price", "small"]},
    "small_squares": {"square_sum": "small"},
    "long_price": {"long": "price"},
    "short_big": {"short": "big"},
    "one_word": {"single_value": "word"},
    "first_word": {"first": "word", "by": "day"},
    "last_price": {"last": "price", "by": "day"},
    "sizes_sum": {"sum": "sizes"},
    "sizes_avg": {"avg": "sizes"},
}

ARRAYS: Mapping[str, Mapping[str, object]] = {
    "array_sum": {},
    "array_avg": {},
    "array_min": {},
    "array_max": {},
    "array_length": {},
    "array_element": {"position": 1},
    "array_quantile": {"q": 0.5},
    "array_scale": {"by": "rows"},
}

EXACT = ("rows", "words", "big_sum", "price_sum", "area", "shops", "cities", "big_min", "long_price", "small_squares")
"""Measures without rounding, so that sorting and ranking by them has only one valid order."""


@dataclass(frozen=True)
class GeneratedModel:
    """A random model, written as in YAML."""

    dimensions: Mapping[str, object]
    measures: Mapping[str, Mapping[str, object]]
    distributing: str  # the level that distributes the rows
    exact: tuple[str, ...]  # the measures that queries may sort by
    world_measures: Mapping[str, Mapping[str, object]]  # additional measures that only the query node has

    @property
    def columns(self) -> Mapping[str, str]:
        """The types of the columns of the rows."""
        return COLUMNS

    @property
    def levels(self) -> list[str]:
        """The names of all levels."""
        return [level for dimension in self.dimensions for level in LEVELS[dimension]]

    @property
    def slicing(self) -> frozenset[str]:
        """The levels without a total."""
        return frozenset(LEVELS["Period"])


def draw_model(draw: DrawFn) -> GeneratedModel:
    """Draw a model: the dimension of the distributing level, further dimensions, measures and calculations."""
    distributing = draw(st.sampled_from(DISTRIBUTING))
    home = next(name for name, levels in LEVELS.items() if distributing in levels)
    others = draw(st.lists(st.sampled_from(sorted(DIMENSIONS)), max_size=4, unique=True))
    names = dict.fromkeys([home, *others])
    dimensions = {name: DIMENSIONS[name] for name in names}
    if "Word" in dimensions and draw(st.booleans()):
        dimensions["Word"] = PLAIN_WORD
    bases = draw(st.lists(st.sampled_from(sorted(AGGREGATES)), min_size=1, max_size=6, unique=True))
    measures: dict[str, Mapping[str, object]] = {name: AGGREGATES[name] for name in dict.fromkeys(["rows", *bases])}
    exact = [name for name in measures if name in EXACT]
    for number in range(draw(st.integers(0, 4))):
        measures[f"calc{number}"] = _draw_calculation(draw, list(names), list(measures), exact)
    own = {"own": {"formula": f"coalesce({draw(st.sampled_from(exact))}, 0) - rows"}} if draw(st.booleans()) else {}
    return GeneratedModel(dimensions, measures, distributing, tuple(exact), own)


def _draw_calculation(
    draw: DrawFn, dimensions: list[str], measures: list[str], exact: list[str]
) -> Mapping[str, object]:
    """Draw a calculation over an existing measure that its kind accepts."""
    number = draw(st.sampled_from(exact))
    walked = [name for name in dimensions if name != "Period"]
    hierarchy = draw(st.sampled_from(walked))
    level = draw(st.sampled_from(list(LEVELS[hierarchy])))
    makers: dict[str, Any] = {
        "formula": lambda: {"formula": f"{number} / rows"},
        "sum": lambda: {"formula": f"coalesce({number}, 0) + rows"},
        "rank": lambda: {"rank": number, "hierarchy": hierarchy, "ascending": draw(st.booleans())},
        "total": lambda: {"total": number, "hierarchy": hierarchy},
        "share": lambda: {"share": number, "hierarchy": hierarchy},
        "parent_value": lambda: {"parent_value": number, "hierarchy": hierarchy},
        "parent_share": lambda: {"parent_share": number, "hierarchy": hierarchy},
        "shift": lambda: {"shift": draw(st.sampled_from(measures)), "level": level, "offset": draw(st.integers(-2, 2))},
        "cumulative": lambda: {"cumulative": number, "level": level},
        "window": lambda: {"cumulative": number, "level": level, "aggregate": "max", "window": [-1, 1]},
        "strict": lambda: {"shift": number, "level": level, "strict": True},
        "siblings": lambda: {"siblings": number, "hierarchy": hierarchy, "aggregate": "sum", "exclude_self": True},
        "filter": lambda: {"filter": draw(st.sampled_from(measures)), "where": _where(draw, dimensions)},
        "any": lambda: {
            "filter": draw(st.sampled_from(measures)),
            "any": [_where(draw, dimensions), _where(draw, dimensions)],
        },
        "at": lambda: {"at": draw(st.sampled_from(measures)), "members": _members(draw, dimensions)},
        "per": lambda: {"per": [level], "aggregate": draw(st.sampled_from(["sum", "max", "count"])), "of": number},
        "max_member": lambda: {"max_member": number, "level": level},
        "min_member": lambda: {"min_member": number, "level": level},
    }
    if above := {"city": "country", "day": "month"}.get(level):
        makers["partition"] = lambda: {"cumulative": number, "level": level, "partition": above}
        makers["neighbour"] = lambda: {"shift": number, "level": level, "partition": above, "offset": -1}
    if arrays := [name for name in measures if name in ("sizes_sum", "sizes_avg")]:
        of_array = draw(st.sampled_from(sorted(ARRAYS)))
        makers["array"] = lambda: {of_array: draw(st.sampled_from(arrays)), **ARRAYS[of_array]}
    if "Day" in dimensions:
        makers["date_shift"] = lambda: {
            "date_shift": number,
            "level": "day",
            "by": draw(st.sampled_from(["P1M", "-P1D"])),
        }
    return dict(makers[draw(st.sampled_from(sorted(makers)))]())


def _where(draw: DrawFn, dimensions: list[str]) -> Mapping[str, object]:
    filters: dict[str, object] = {
        "City": {"city": ["Graz", "Bern", None]},
        "Shop": {"shop": {"from": 2}},
        "Word": {"word": {"not": ["a", None]}},
        "Flag": {"flag": True},
        "Day": {"month": 2},
        "Period": {"period": 2024},
        "Price": {"price": {"to": 0}},
    }
    found = filters[draw(st.sampled_from(dimensions))]
    assert isinstance(found, Mapping)
    return found


def _members(draw: DrawFn, dimensions: list[str]) -> Mapping[str, object]:
    members: dict[str, Mapping[str, object]] = {
        "City": {"country": "AT"},
        "Shop": {"shop": 1},
        "Word": {"word": "a"},
        "Flag": {"flag": False},
        "Day": {"month": 2},
        "Period": {"period": 2025},
        "Price": {"price": 0},
    }
    return members[draw(st.sampled_from(dimensions))]
