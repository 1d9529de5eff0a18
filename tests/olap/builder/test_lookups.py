"""Lookups, as of rates: found by the members of a cell, null where there is none, refused where there are several."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any

import pyarrow.compute as pc
import pytest
import yaml
from hypothesis import given, settings, strategies as st

from app_framework.database import Database, DatabaseLimits, Insert, InvalidRowsError, ModelError, Table
from app_framework.database.model.changes import Condition, Delete
from app_framework.olap import Cube, CubeDefinition, CubeQuery, QueryError, build_cubes, read_model
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import CubeTester
from tests.examples import examples
from tests.olap import oracle_calculations as oracle
from tests.olap.oracle import total, values

TABLES = [
    Table("sales", columns={"shop": "varchar", "currency": "varchar", "day": "date", "amount": "decimal(9,2)"}),
    Table("rates", columns={"from": "varchar", "to": "varchar", "date": "date", "rate": "decimal(9,4)"}),
    Table("shops", columns={"id": "integer", "name": "varchar", "vector": "double[]"}, key="id"),
]
MEASURES: dict[str, Mapping[str, Any]] = {
    "amount": {"sum": "amount"},
    "rate": {"lookup": "rates.rate", "by": {"currency": "from", "day": "date"}, "where": {"to": "EUR"}},
    "newest": {"lookup": "rates.rate", "by": {"currency": "from", "day": "latest(date)"}, "where": {"to": "EUR"}},
    "at_newest": {"formula": "case when newest is not null then amount * newest end"},
    "in_newest": {"per": ["currency", "day"], "aggregate": "sum", "of": "at_newest"},
    "eur": {"formula": "case when rate is not null then amount * rate end"},
    "in_eur": {"per": ["currency", "day"], "aggregate": "sum", "of": "eur"},
    "known": {"per": ["currency", "day"], "aggregate": "count", "of": "rate"},
    "in_eur_or_as_it_is": {"per": ["currency", "day"], "aggregate": "sum", "of": "or_as_it_is"},
    "or_as_it_is": {"formula": "coalesce(eur, amount)"},
    "dollars": {"filter": "in_eur", "where": {"currency": "USD"}},
    "part": {"share": "in_eur", "hierarchy": "Shop"},
    "place": {"rank": "in_eur", "hierarchy": "Shop"},
}
DIMENSIONS = {"Shop": ["shop"], "Currency": ["currency"], "Day": ["day"]}
DEFINITION = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES)
SALES = [
    {"shop": "a", "currency": "USD", "day": "2025-01-01", "amount": "10"},
    {"shop": "a", "currency": "USD", "day": "2025-01-02", "amount": "20"},
    {"shop": "b", "currency": "CHF", "day": "2025-01-01", "amount": "5"},
    {"shop": "b", "currency": None, "day": "2025-01-01", "amount": "7"},
]
RATES = [
    {"from": "USD", "to": "EUR", "date": "2025-01-01", "rate": "0.9"},
    {"from": "USD", "to": "EUR", "date": "2025-01-02", "rate": "0.8"},
    {"from": "CHF", "to": "USD", "date": "2025-01-01", "rate": "1.1"},
]


@contextmanager
def opened() -> Iterator[Database]:
    with Database.open(tables=TABLES, limits=DatabaseLimits(versions_kept=5)) as database:
        database.commit([Insert("sales", SALES), Insert("rates", RATES)])
        yield database


@pytest.fixture
def database() -> Iterator[Database]:
    """Some sales in two currencies, of which one has no rate; a test may change them."""
    with opened() as database:
        yield database


@pytest.fixture(scope="module")
def still() -> Iterator[Database]:
    """The same, which nothing changes."""
    with opened() as database:
        yield database


def test_amounts_are_converted_per_currency_and_day_and_then_added_up(still: Database) -> None:
    """A rate that is missing is null, as everywhere; a formula says what shall be instead."""
    query = CubeQuery(measures=["amount", "in_eur", "known", "in_eur_or_as_it_is"], levels=["shop"], totals="grand")
    assert Cube.of(DEFINITION, still).query_sync(query).rows == [
        ("a", Decimal(30), Decimal(25), 2, Decimal(25)),
        ("b", Decimal(12), None, 0, Decimal(12)),
        (None, Decimal(42), Decimal(25), 2, Decimal(37)),
    ]


def test_a_balance_without_a_rate_is_shown_as_null_on_a_day_without_rows(still):
    further = {
        "balance": {"cumulative": "amount", "level": "day"},
        "fixed": {"lookup": "rates.rate", "by": {"currency": "from"}, "where": {"to": "EUR", "date": "2025-01-01"}},
        "of_own_rows": {"formula": "amount / balance * fixed"},
    }
    cube = build_converting(still, {"formula": "balance * fixed"}, **further)
    where = {"day": "2025-01-02", "currency": ["CHF", "USD"]}
    assert cube.query_sync(CubeQuery(["total"], ["currency"], where=where)).rows == [("CHF", None), ("USD", 27)]
    assert [row[0] for row in cube.query_sync(CubeQuery(["of_own_rows"], ["currency"], where=where)).rows] == ["USD"]


def test_a_sum_does_not_skip_the_amounts_that_need_a_missing_parameter(still):
    further = {
        "factor": {"lookup": "rates.rate", "where": {"from": "GBP", "to": "EUR", "date": "2025-01-01"}},
        "capped": {"formula": "case when amount > 10 then amount * factor else amount end"},
    }
    cube = build_converting(still, {"per": ["currency"], "aggregate": "sum", "of": "capped"}, **further)
    with pytest.raises(QueryError, match=r"factor is null\. Add the row to table rates"):
        cube.query_sync(CubeQuery(["total"]))
    with pytest.raises(QueryError, match="factor is null"):
        cube.query_sync(CubeQuery(["amount"], ["currency"], having={"capped": {"from": 1}}))
    assert cube.query_sync(CubeQuery(["total"], where={"shop": "b"})).rows == [(12,)]


def build_converting(database: Database, total: Mapping[str, Any], **further: object) -> Cube:
    """Return a cube whose measure `total` is built on formulas that do not expect a missing rate."""
    measures = {
        **MEASURES,
        "plain": {"formula": "amount * rate"},
        "plain_newest": {"formula": "amount * newest"},
        "of_b": {"filter": "plain", "where": {"shop": "b"}},
        "is_large": {"formula": "case when plain > 4 then 1 end"},
        "or_nothing": {"formula": "coalesce(of_b, 0)"},
        "or_amount": {"formula": "coalesce(plain, amount)"},
        "called": {
            "python": lambda amount, rate: pc.multiply(amount.cast("double"), rate),
            "of": ["amount", "rate"],
            "type": "double",
        },
        "total": total,
        **further,
    }
    return Cube.of(CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=measures), database)


@pytest.mark.promise
@pytest.mark.parametrize(
    ("total", "levels"),
    [
        ({"per": ["currency", "day"], "aggregate": "sum", "of": "plain"}, []),
        ({"per": ["currency", "day"], "aggregate": "avg", "of": "of_b"}, ["shop"]),
        ({"per": ["currency"], "aggregate": "sum", "of": "plain_newest"}, []),
        ({"per": ["currency", "day"], "aggregate": "sum", "of": "called"}, []),
        ({"cumulative": "plain", "level": "day", "aggregate": "sum"}, ["currency", "day"]),
        ({"closing": "plain", "level": "day"}, ["currency"]),
        ({"siblings": "plain", "hierarchy": "Currency", "aggregate": "sum"}, ["currency", "day"]),
        ({"max_member": "plain", "level": "currency"}, ["day"]),
        ({"rank": "plain", "hierarchy": "Currency"}, ["currency", "day"]),
        ({"shift": "plain", "level": "day"}, ["currency", "day"]),
        ({"per": ["currency", "day"], "aggregate": "count", "of": "is_large"}, []),
        ({"per": ["currency", "day"], "aggregate": "count_distinct", "of": "plain"}, []),
    ],
)
def test_an_aggregate_that_would_lack_an_amount_without_a_rate_is_refused(
    still: Database, total: Mapping[str, Any], levels: list[str]
) -> None:
    cube = build_converting(still, total)
    with pytest.raises(QueryError, match=r"'total' cannot be .* is null for currency CHF.* Add the row to table rates"):
        cube.query_sync(CubeQuery(measures=["total"], levels=levels, where={"currency": ["USD", "CHF"]}))
    dollars = cube.query_sync(CubeQuery(measures=["total"], levels=levels, where={"currency": "USD"}, totals="all"))
    assert dollars.rows


@pytest.mark.promise
def test_a_cell_without_a_rate_is_null_or_refused_and_never_left_out(still: Database) -> None:
    cube = build_converting(still, {"formula": "if(plain > 10, 'large', 'small')"})

    def ask(**options: Any) -> list[object]:
        return cube.query_sync(CubeQuery(["plain", "total"], ["currency", "day"], **options)).column("total")

    largest_first = [{"by": "plain", "descending": True}]
    assert ask(order=largest_first) == ["large", "small", None, None]
    assert ask(having={"plain": [None]}) == [None, None]
    assert ask(order=largest_first, limit=1, where={"currency": "USD"}) == ["large"]
    for options in ({"limit": 1}, {"top": {"count": 1, "per": ["day"]}}, {"having": {"plain": {"from": 1}}}):
        with pytest.raises(QueryError, match="'plain' cannot be computed: a lookup finds no value for some amounts"):
            ask(order=largest_first, **options)
    sizes = {**DIMENSIONS, "Size": {"levels": {"size": {"per": ["currency", "day"], "of": "total"}}}}
    measures = {**MEASURES, "total": {"formula": "if(amount * rate > 10, 'large', 'small')"}}
    cube = Cube.of(CubeDefinition.of("sales", base="sales", dimensions=sizes, measures=measures), still)
    with pytest.raises(QueryError, match="a lookup finds no value for some amounts"):
        cube.query_sync(CubeQuery(["amount"], where={"size": "small"}))


@pytest.mark.promise
def test_a_missing_rate_is_refused_whatever_types_the_files_have(tmp_path: Path) -> None:
    """Numbers with a few decimals in a file get casts in a formula, and these do not say what a null means."""
    columns = {"whole": ("1", "100"), "cents": ("1.50", "100.25"), "fine": ("0.912345678912345", "100.1")}
    rows = zip(("EUR", "GBP"), *columns.values(), strict=True)
    lines = [",".join(row) + "\n" for row in (("currency", *columns), *rows)]
    (tmp_path / "sales.csv").write_text("".join(lines))
    (tmp_path / "rates.csv").write_text("".join(lines[:2]))
    measures: dict[str, Any] = {column: {"sum": column} for column in columns}
    measures |= {f"{name}_rate": {"lookup": f"rates.{name}", "by": {"currency": "currency"}} for name in columns}
    cube = {"dimensions": {"Currency": ["currency"]}, "measures": measures}
    tables = {name: {"source": {"csv": f"{name}.csv"}} for name in ("sales", "rates")}
    model = {"database": {"tables": tables}, "schemas": {"Shop": {"base": "sales", "cubes": {"sales": cube}}}}
    (tmp_path / "application.yml").write_text(yaml.safe_dump(model))
    with CubeTester.from_yaml(tmp_path / "application.yml") as tester:
        for amount, rate, formula in itertools.product(columns, columns, ("{} * {}_rate", "round({} + {}_rate, 1)")):
            total = {"per": ["currency"], "aggregate": "sum", "of": "cell"}
            define = {"cell": {"formula": formula.format(amount, rate)}, "total": total}
            with pytest.raises(QueryError, match="is null for currency GBP"):
                tester.query(["total"], define=define)
        assert tester.query(["total"], define=define, where={"currency": "EUR"}).rows == [(1.8,)]


@pytest.mark.slow
def test_a_missing_rate_refuses_nothing_that_shows_or_expects_it(database: Database) -> None:
    per = {"per": ["currency", "day"], "aggregate": "sum"}
    for measure, value in (
        ({**per, "of": "or_amount"}, 37),
        ({**per, "of": "or_nothing"}, 0),
        ({**per, "of": "plain", "aggregate": "count"}, 2),
    ):
        assert build_converting(database, measure).query_sync(CubeQuery(measures=["total"])).rows == [(value,)]
    cube = build_converting(database, {**per, "of": "plain"})
    shown = cube.query_sync(CubeQuery(measures=["plain"], levels=["currency", "day"]))
    assert shown.column("plain") == [None, 9, 16, None]
    database.commit([Insert("sales", [{**sale, "amount": f"-{sale['amount']}"} for sale in SALES[2:]])])
    assert cube.query_sync(CubeQuery(measures=["total"])).rows == [(25,)]


@pytest.mark.slow
@pytest.mark.parametrize("of", ["eur", "rate", "at_newest"])
def test_a_balance_with_a_lookup_has_the_value_of_its_last_day(still: Database, of: str) -> None:
    by_day = CubeQuery(measures=[of, "total"], levels=["currency", "day"], where={"currency": "USD"})
    closing = build_converting(still, {"closing": of, "level": "day"})
    first, second = closing.query_sync(by_day).column(of)
    assert closing.query_sync(by_day).column("total") == [first, second] != [None, None]
    assert closing.query_sync(CubeQuery(measures=["total"], levels=["currency"])).rows[1] == ("USD", second)
    assert build_converting(still, {"opening": of, "level": "day"}).query_sync(by_day).column("total") == [None, first]


@pytest.mark.slow
def test_the_search_for_the_last_day_neither_fails_at_a_missing_rate_nor_skips_it(database: Database) -> None:
    in_eur = {"per": ["currency", "day"], "aggregate": "sum", "of": "plain"}
    running = build_converting(database, {"cumulative": "sum", "level": "day", "aggregate": "sum"}, sum=in_eur)
    assert running.query_sync(CubeQuery(measures=["total"], where={"shop": "a"})).rows == [(25,)]
    balance = build_converting(database, {"closing": "sum", "level": "day"}, sum=in_eur)
    assert balance.query_sync(CubeQuery(measures=["total"], where={"shop": "a"})).rows == [(16,)]
    database.commit([Insert("sales", [{**SALES[0], "day": "2025-01-03"}])])
    with pytest.raises(QueryError, match="rate is null for currency USD, day 2025-01-03"):
        balance.query_sync(CubeQuery(measures=["total"], where={"shop": "a"}))


LONG = " + 0" * 60
"""The end of a formula that is too long to be written out in others."""


def add_up(database: Database, formula: str, **further: str) -> object:
    """Return the total of a formula. Two cells have 10 and 20 with a rate, and two have 5 and 7 without one."""
    formulas = {name: {"formula": text} for name, text in {**further, "cell": formula}.items()}
    measures = {**MEASURES, **formulas, "total": {"per": ["currency", "day"], "aggregate": "sum", "of": "cell"}}
    cube = Cube.of(CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=measures), database)
    return cube.query_sync(CubeQuery(measures=["total"])).rows[0][0]


@pytest.mark.promise
@pytest.mark.parametrize(
    "formula",
    [
        "greatest(amount * rate, 0)",
        "case when rate > 0 then amount * rate else 0 end",
        "if(amount > 6 and rate > 0, amount * rate, 0)",
        "case when amount > 8 or rate > 0 then amount else 0 end",
        "amount * coalesce(rate, newest)",
        "amount * coalesce(rate, null)",
        "amount * rate + coalesce(rate, 0)",
        "coalesce(least(amount * rate, 100), 0)",
        "array_sum([amount, amount] * rate)",
        "amount * inner_rate",
        "coalesce(amount, 0) + inner_cell",
    ],
)
def test_a_formula_that_would_hide_a_missing_rate_is_refused(still: Database, formula: str) -> None:
    with pytest.raises(QueryError, match="a lookup finds no value for some amounts"):
        add_up(still, formula, inner_rate=f"greatest(rate, 0){LONG}", inner_cell=f"greatest(amount * rate, 0){LONG}")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("formula", "expected"),
    [
        ("case when amount > 8 then amount * rate else amount end", 37),
        ("case when amount > 8 then amount * rate end", 25),
        ("if(amount < 8 or rate < 0, amount, amount * rate)", 37),
        ("case when rate > 0 and rate is not null then amount * rate end", 25),
        ("case when amount * rate is null then 1 else greatest(amount * rate, 0) end", 27),
        ("coalesce(case when amount > 6 then round(amount * rate) end, 1)", 27),
        ("coalesce(amount, amount * rate)", 42),
        ("if(amount > 8, inner_cell, 0)", 25),
    ],
)
def test_a_cell_whose_formula_needs_no_rate_is_added(still: Database, formula: str, expected: int) -> None:
    assert add_up(still, formula, inner_cell=f"amount * rate{LONG}") == expected


FORMULAS = st.recursive(
    st.sampled_from(["amount", "amount * rate", "rate", "0", "6"]),
    lambda values: st.builds(
        str.format,
        st.sampled_from([
            "({0} - {1})", "greatest({0}, {1})", "least({0}, {1})", "nullif({0}, {1})", "if({0} > {1}, {2}, {3})",
            "case when {0} > {1} then {2} end", "case when {0} > {1} and {2} > 6 then {3} else 1 end",
            "case when {0} in ({1}, 5) or not {2} > 6 then 1 when amount > 6 then {3} else 0 end",
        ]),
        *[values] * 4,
    ),
    max_leaves=16,
)  # fmt: skip


@pytest.mark.slow
@settings(max_examples=examples(40))
@given(FORMULAS)
def test_a_total_that_is_not_refused_is_the_same_with_any_rates(still: Database, formula: str) -> None:
    try:
        answered = add_up(still, f"amount + {formula}")
    except QueryError:
        return
    for rate in (-100, 0, 1, 100):
        assert add_up(still, f"amount + {formula.replace('rate', f'coalesce(rate, {rate})')}") == answered


def test_a_user_with_a_rule_learns_only_of_her_own_missing_rates(still: Database) -> None:
    cube = build_converting(still, {"per": ["currency", "day"], "aggregate": "sum", "of": "plain"})
    query = CubeQuery(measures=["total"])
    assert cube.readable(ReadablePart(({"shop": "a"},))).query_sync(query).rows == [(25,)]
    with pytest.raises(QueryError, match="a lookup finds no value for some amounts"):
        cube.readable(ReadablePart(({"shop": "b"},))).query_sync(query)


def test_a_lookup_is_null_where_the_cell_does_not_show_its_levels(still: Database) -> None:
    cube = Cube.of(DEFINITION, still)
    shown = cube.query_sync(CubeQuery(measures=["rate"], levels=["currency", "day"], totals="all"))
    assert [row[2] for row in shown.rows] == [None, Decimal("0.9000"), Decimal("0.8000"), *[None] * 5]
    assert cube.query_sync(CubeQuery(measures=["rate"], levels=["currency"])).column("rate") == [None] * 3
    assert cube.query_sync(CubeQuery(measures=["rate"])).rows == [(None,)]


def test_a_commit_that_would_give_a_cell_two_rates_is_refused(database: Database) -> None:
    """Also one that is not of the shop's own tables; what the lookup leaves out may be there as often as it likes."""
    Cube.of(DEFINITION, database)
    with pytest.raises(InvalidRowsError) as caught:
        database.commit([Insert("rates", [{**RATES[0], "rate": "1"}])])
    assert "a lookup of rates.rate needs at most one row for (from, date).\n" in str(caught.value)
    assert "(from, date) = (USD, 2025-01-01): 2 rows" in str(caught.value)
    database.commit([Insert("rates", [RATES[2], {**RATES[0], "from": None}, {**RATES[0], "from": None}])])


def test_a_model_over_rates_that_are_there_twice_is_refused(database: Database) -> None:
    database.commit([Insert("rates", [{**RATES[0], "rate": "1"}])])
    with pytest.raises(ModelError) as caught:
        Cube.of(DEFINITION, database)
    problem, _ = caught.value.problems
    assert (problem.code, problem.where) == ("NOT_UNIQUE", "cubes.sales.measures.rate.lookup")
    assert "(from, date) = (USD, 2025-01-01): 2 rows" in problem.message


@pytest.mark.slow
def test_what_no_promise_can_keep_is_an_error_that_names_the_measure(database: Database) -> None:
    """A branch is not master: two rates there are reported when a cell needs one of them, and never added up."""
    cube = Cube.of(DEFINITION, database)
    database.create_branch("what-if").result()
    database.commit([Insert("rates", [{**RATES[0], "rate": "1"}])], branch="what-if")
    with pytest.raises(QueryError, match="measure 'in_eur' cannot be computed: table rates has several rows with"):
        cube.query_sync(CubeQuery(measures=["in_eur"], branch="what-if"))
    swiss = CubeQuery(measures=["known"], where={"currency": "CHF"}, branch="what-if")
    assert cube.query_sync(swiss).rows == [(0,)]


def test_an_older_version_has_its_own_rates(database: Database) -> None:
    cube = Cube.of(DEFINITION, database)
    before = database.version
    database.commit([Delete("rates", Condition("true")), Insert("rates", [{**RATES[0], "rate": "2"}])])
    assert cube.query_sync(CubeQuery(measures=["in_eur"])).rows == [(Decimal(20),)]
    assert cube.query_sync(CubeQuery(measures=["in_eur"], version=before)).rows == [(Decimal(25),)]


def test_a_plan_says_that_the_result_depends_on_the_rates_too(still: Database) -> None:
    cube = Cube.of(DEFINITION, still)
    assert cube.plan(CubeQuery(measures=["part"], levels=["shop"])).tables == {"sales", "rates"}
    assert cube.plan(CubeQuery(measures=["amount"])).tables == {"sales"}
    rate = cube.model.measures["rate"]
    assert (rate.kind, rate.partial, rate.type.name) == ("lookup", "derived", "decimal(9,4)")
    assert rate.text == 'rates.rate by {"currency": "from", "day": "date"} where {"to": "EUR"}'


WRONG = """
    {lookup: rates.rate}; NOT_UNIQUE x.lookup a lookup of rates.rate without `by` needs at most one row
    {lookup: rates.rate, by: from}; INVALID_SHAPE x.by `by` is a mapping of levels to the columns
    {lookup: rate.rate, by: {currency: from}}; UNKNOWN_TABLE x.lookup there is no table 'rate'. Did you mean: rates?
    {lookup: rates.rat, by: {currency: from}}; UNKNOWN_COLUMN x.lookup table 'rates' has no column 'rat'. Did you
    {lookup: rates, by: {currency: from}}; COLUMN_REQUIRED x.lookup a lookup names a column: `rates.from`.
    {lookup: rates.rate, by: {curency: from}}; UNKNOWN_LEVEL x.by.curency cube 'm' has no level 'curency'. Did you mean
    {lookup: rates.rate, by: {currency: form}}; UNKNOWN_COLUMN x.by.currency table 'rates' has no column 'form'. Did
    {lookup: rates.rate, by: {currency: date}}; TYPE_MISMATCH x.by.currency level 'currency' is string and rates.date is
    {lookup: rates.rate, by: {currency: latest(from)}}; TYPE_MISMATCH x.by.currency level 'currency' is string and
    {lookup: rates.rate, by: {day: latest(dat)}}; UNKNOWN_COLUMN x.by.day table 'rates' has no column 'dat'. Did
    {lookup: rates.rate, by: {currency: from}, where: {date: x}}; INVALID_MEMBER x.where.date 'x' is not a value of type
    {lookup: rates.rate, by: {currency: from}, where: {dat: x}}; UNKNOWN_COLUMN x.where.dat table 'rates' has no column
    {lookup: rates.rate, by: {currency: from}}; NOT_UNIQUE x.lookup a lookup of rates.rate needs at most one row
"""


@pytest.mark.parametrize("line", WRONG.strip().splitlines())
def test_what_is_wrong_with_a_lookup_is_reported_at_its_place(still: Database, line: str) -> None:
    text, _, told = line.strip().partition("; ")
    cube = {"dimensions": DIMENSIONS, "measures": {"x": yaml.safe_load(text)}}
    model = read_model({"S": {"base": "sales", "cubes": {"m": cube}}}, {})
    with pytest.raises(ModelError) as caught:
        build_cubes(model.cubes, still, known=model.problems)
    (problem,) = caught.value.problems
    assert f"{problem.code} {problem.where.removeprefix('schemas.S.cubes.m.measures.')} {problem.sentence}".startswith(
        told
    )


def test_a_lookup_finds_values_of_any_type_by_a_key(database: Database) -> None:
    """Over a key no promise is needed; texts and arrays are found like numbers."""
    database.commit([Insert("shops", [{"id": 10, "name": "Ten", "vector": [1.0, 2.0]}])])
    by = {"amount": "id"}
    measures = {"name": {"lookup": "shops.name", "by": by}, "vector": {"lookup": "shops.vector", "by": by}}
    definition = CubeDefinition.of(
        "c", base="sales", dimensions={"Amount": ["amount"]}, measures={**measures, "n": {"array_length": "vector"}}
    )
    answer = Cube.of(definition, database).query_sync(CubeQuery(measures=["name", "vector", "n"], levels=["amount"]))
    assert answer.rows[2] == (Decimal("10.00"), "Ten", [1.0, 2.0], 2)
    assert answer.rows[0] == (Decimal("5.00"), None, None, None)


CURRENCIES = st.sampled_from(["USD", "CHF", "", None])
DAYS = st.sampled_from([date(2025, 1, 1), date(2025, 1, 2), None])
NUMBERS = st.integers(-999, 999)
SOLD = st.lists(
    st.fixed_dictionaries({
        "shop": st.sampled_from(["a", "b", None]), "currency": CURRENCIES, "day": DAYS,
        "amount": st.one_of(st.none(), NUMBERS.map(lambda n: Decimal(n) / 100)),
    }),
    max_size=10,
)  # fmt: skip
KNOWN = st.lists(
    st.fixed_dictionaries({
        "from": CURRENCIES, "to": st.sampled_from(["EUR", "USD"]), "date": DAYS,
        "rate": st.one_of(st.none(), NUMBERS.map(lambda n: Decimal(n) / 10000)),
    }),
    unique_by=lambda row: (row["from"], row["to"], row["date"]),
    max_size=8,
)  # fmt: skip
LEVELS = st.lists(st.sampled_from(["shop", "currency", "day"]), unique=True, max_size=3)


@pytest.fixture(scope="module")
def scratch() -> Iterator[Database]:
    """A database whose rows every example replaces."""
    with Database.open(tables=TABLES) as database:
        yield database


@pytest.mark.slow
@settings(max_examples=examples(25))
@given(SOLD, KNOWN, LEVELS, st.lists(st.sampled_from(sorted(MEASURES)), min_size=1, max_size=4, unique=True))
def test_lookups_and_the_oracle_agree(
    scratch: Database, sold: list[dict[str, Any]], rates: list[dict[str, Any]], levels: list[str], measures: list[str]
) -> None:
    """Alone, within cells, over filters and windows; members, amounts and rates that are missing."""
    cleared = [Delete("sales", Condition("true")), Delete("rates", Condition("true"))]
    scratch.commit([*cleared, Insert("sales", sold), Insert("rates", rates)])
    multiply = oracle.formula(lambda a, b: None if None in (a, b) else a * b, "amount", "rate")
    finer = ["currency", "day"]
    calculating = oracle.CalculatingOracle(
        sold,
        {level: lambda row, level=level: row[level] for level in ("shop", "currency", "day")},
        {"Shop": ["shop"], "Currency": ["currency"], "Day": ["day"]},
        {},
        calculations={
            "amount": oracle.aggregated(lambda rows: total(values(rows, lambda row: row["amount"]))),
            "rate": oracle.lookup(
                rates, "rate", {"currency": "from", "day": "date"}, lambda row: bool(row["to"] == "EUR")
            ),
            "newest": oracle.lookup(
                rates,
                "rate",
                {"currency": "from", "day": "date"},
                lambda row: bool(row["to"] == "EUR"),
                latest="date",
                last={"day": max((row["day"] for row in sold if row["day"] is not None), default=None)},
            ),
            "at_newest": oracle.formula(lambda a, b: None if None in (a, b) else a * b, "amount", "newest"),
            "in_newest": oracle.per("at_newest", finer, total),
            "eur": multiply,
            "in_eur": oracle.per("eur", finer, total),
            "known": oracle.per("rate", finer, len),
            "in_eur_or_as_it_is": oracle.per("or_as_it_is", finer, total),
            "or_as_it_is": oracle.formula(lambda a, b: b if a is None else a, "eur", "amount"),
            "dollars": oracle.filtered("in_eur", lambda row: bool(row["currency"] == "USD")),
            "part": oracle.ancestor("in_eur", ["shop"], share=True),
            "place": oracle.rank("in_eur", ["shop"]),
        },
    )
    question = {"measures": measures, "levels": levels, "totals": "all"}
    expected, grouping = calculating.answer(question)
    answer = Cube.of(DEFINITION, scratch).query_sync(CubeQuery(**question))
    assert (answer.rows, answer.grouping) == (expected, grouping)
