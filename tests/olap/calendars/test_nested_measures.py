"""A measure over a measure along time reads the values that this one shows itself, also in cells without rows."""

from datetime import date

import pytest

from app_framework.testing import CubeTester

MONTHS = [(year, month) for year in (2023, 2024) for month in range(1, 13) if month not in (3, 4, 7)]
SALES = [
    {"day": date(year, month, 15), "shop": "ab"[month % 2], "amount": 2**place}
    for place, (year, month) in enumerate(MONTHS)
]
HIERARCHIES = {
    "dates": {"date": "day", "levels": ["year", "month", "date"]},
    "months": {"date": "day", "levels": ["year", "month"]},
    "fiscal": {"levels": {"year": "year(day + INTERVAL 6 MONTH)", "month": "month(day + INTERVAL 6 MONTH)"}},
}


def open_shop(hierarchy="dates"):
    measures = {"sold": {"sum": "amount"}}
    dimensions = {"Time": HIERARCHIES[hierarchy], "Shop": ["shop"]}
    return CubeTester.of({"sales": SALES}, derive=False, dimensions=dimensions, measures=measures)


@pytest.fixture(scope="module")
def shop():
    with open_shop() as tester:
        yield tester


def ask(shop, definitions, levels, **options):
    """Return the values of the last definition. Each can read the one before as `inner`."""
    define, name = {}, "sold"
    for place, definition in enumerate(definitions):
        define[f"m{place}"] = {key: name if value == "inner" else value for key, value in definition.items()}
        name = f"m{place}"
    rows = shop.query([name], levels, define=define, **options).rows
    return {row[:-1]: row[-1] for row in rows if row[-1] is not None}


def shifted(by, level="month"):
    return {"date_shift": "inner", "level": level, "by": by}


@pytest.mark.promise
def test_a_shift_that_turns_back_may_lead_through_days_after_the_last_row(shop):
    assert ask(shop, [shifted("P1Y"), shifted("-P1M")], [], where={"year": 2024, "month": 12}) == {
        (): 2 ** MONTHS.index((2024, 1))
    }


@pytest.mark.slow
@pytest.mark.parametrize("hierarchy", HIERARCHIES)
def test_shifts_in_both_directions_equal_one_by_their_sum(hierarchy):
    chains = [
        (["P1Y", "-P1M"], "P11M"),
        (["-P1M", "P1Y"], "P11M"),
        (["-P3Y", "P37M"], "P1M"),
        (["P2Y", "P1M", "-P26M"], "-P1M"),
        ([{"year": 2}, {"month": -23}], "P1M"),
    ]
    with open_shop(hierarchy) as shop:
        for periods, whole in chains:
            for levels in (["year", "month"], ["shop", "year"], []):
                expected = ask(shop, [shifted(whole)], levels)
                assert ask(shop, [*map(shifted, periods)], levels) == expected != {}, (periods, levels)


@pytest.mark.parametrize(
    "outer",
    [
        pytest.param({"per": ["shop"], "aggregate": "sum", "of": "inner"}, marks=pytest.mark.promise),
        pytest.param({"share": "inner", "hierarchy": "Shop"}, marks=pytest.mark.slow),
        pytest.param({"total": "inner", "hierarchy": "Shop"}, marks=pytest.mark.slow),
        pytest.param({"rank": "inner", "hierarchy": "Shop"}, marks=pytest.mark.slow),
        pytest.param({"siblings": "inner", "hierarchy": "Shop", "aggregate": "min"}, marks=pytest.mark.slow),
        pytest.param({"max_member": "inner", "level": "shop"}, marks=pytest.mark.slow),
    ],
    ids=lambda outer: next(iter(outer)),
)
def test_a_balance_over_a_running_total_has_the_shops_without_rows_on_the_last_day(shop, outer):
    daily = [{"cumulative": "inner", "level": "date"}, outer]
    expected = ask(shop, daily, ["shop"], where={"date": "2024-12-15"})
    assert len(expected) == 2
    assert ask(shop, [*daily, {"closing": "inner", "level": "date"}], ["shop"]) == expected


@pytest.mark.parametrize(
    "inner",
    [
        pytest.param([shifted("P1M")], marks=pytest.mark.promise, id="shift"),
        pytest.param([shifted("-P1M"), {"share": "inner", "hierarchy": "Shop"}], marks=pytest.mark.slow, id="share"),
        pytest.param([{"cumulative": "inner", "level": "month"}, shifted("P1M")], marks=pytest.mark.slow, id="total"),
        pytest.param([{"shift": "inner", "level": "month", "strict": True}], marks=pytest.mark.promise, id="strict"),
    ],
)
def test_a_month_closes_with_its_own_value_also_if_it_has_no_rows(shop, inner):
    levels = ["shop", "year", "month"]
    values = ask(shop, inner, levels)
    balances = ask(shop, [*inner, {"closing": "inner", "level": "month"}], levels)
    assert values
    assert {cell: balances.get(cell) for cell in values} == values


@pytest.mark.promise
def test_a_closing_share_has_its_total_if_only_other_shops_have_rows_on_the_last_day(shop):
    share = [{"cumulative": "inner", "level": "date"}, {"share": "inner", "hierarchy": "Shop"}]
    assert ask(shop, [*share, {"closing": "inner", "level": "date"}], ["shop"], where={"shop": "b"}) == {("b",): 1}


@pytest.mark.parametrize(
    "inner",
    [
        pytest.param([shifted("P1M")], marks=pytest.mark.promise, id="one shift"),
        pytest.param([shifted("P1M"), shifted("P1M")], marks=pytest.mark.promise, id="two shifts"),
    ],
)
def test_months_into_which_a_shift_moves_rows_are_compared_with_the_others(shop, inner):
    months = ["year", "month"]
    values = ask(shop, inner, months)
    assert (2023, 3) in values
    previous = dict(zip([*values][1:], values.values(), strict=False))
    assert ask(shop, [*inner, {"shift": "inner", "level": "month"}], months) == previous
    ranks = {month: sum(other[0] == month[0] and other >= month for other in values) for month in values}
    assert ask(shop, [*inner, {"rank": "inner", "hierarchy": "Time"}], months) == ranks
    best = ask(shop, [*inner, {"max_member": "inner", "level": "month"}], ["year"], where={"month": {"to": 3}})
    assert best == {(2023,): 3, (2024,): 3}
    counted = ask(shop, [*inner, {"per": months, "aggregate": "count", "of": "inner"}], [], totals="grand")
    assert counted == {(): len(values)}
