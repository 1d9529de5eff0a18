"""Every calculated measure equals what plain Python finds in the rows, over generated rows and queries."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from decimal import Decimal
from itertools import product
from typing import Any

import pytest
from hypothesis import given, settings, strategies as st

from app_framework.olap import Cube, CubeQuery, Rewrites
from tests.examples import examples
from tests.olap import oracle_calculations as oracle
from tests.olap.generated_cube import (
    CITIES,
    FACTS,
    FAMILIES,
    REGIONS,
    SHOPS,
    database,
    oracle_cube,
    same,
)
from tests.olap.oracle import OracleMeasure, mean, median, total
from tests.olap.planner.generated_calculations import (
    OWN,
    WITH_CALCULATIONS,
    questions,
)

SHOP, ORIGIN, DAY, WORD = ["region", "shop_name", "shop"], ["origin_country", "from_city"], ["month", "day"], ["word"]

WALKED: dict[str, list[tuple[str, list[str]]]] = {
    "tomorrow": [("month", ["day"])],
    "two_before": [("shop_name", ["shop"])],
    "name_after": [("region", ["shop_name", "shop"]), ("shop_name", ["shop"])],
    "running_rows": [("region", ["shop"])],
}
"""The measures that need a level where the query names one of those below it."""


@pytest.mark.slow
@settings(max_examples=examples(20))
@given(FACTS, SHOPS, REGIONS, CITIES, st.lists(questions(), min_size=1, max_size=6))
def test_calculated_measures_and_the_oracle_agree(
    facts: list[dict[str, Any]],
    shops: list[dict[str, Any]],
    regions: list[dict[str, Any]],
    cities: list[dict[str, Any]],
    asked: list[dict[str, Any]],
) -> None:
    """Each kind, alone and over others, with totals, filters, order, limit and members that are null."""
    rows = {"facts": facts, "shops": shops, "regions": regions, "cities": cities}
    calculating = oracle_of(rows)
    with database(rows) as opened:
        cubes = [
            Cube.of(WITH_CALCULATIONS, opened, rewrites=each) for each in (None, Rewrites({"member-codes": "always"}))
        ]
        for question, cube in product(asked, cubes):
            refused = [f"measures[{i}]" for i, name in enumerate(question["measures"]) if is_refused(name, question)]
            query = CubeQuery.parse(question)
            problems = cube.check(query)
            if not refused and len(question.get("any", ())) > 1 and problems:
                assert all("`any` ties it" in problem.detail for problem in problems), question
                continue
            assert [problem.field for problem in problems] == refused, question
            if refused:
                continue
            answer = cube.query_sync(query)
            expected, grouping = calculating.answer(question)
            assert answer.grouping == grouping, question
            assert len(answer) == len(expected), question
            assert all(map(same, answer.rows, expected)), (question, answer.rows, expected)


def is_refused(name: str, question: Mapping[str, Any]) -> bool:
    levels, walked = question["levels"], WALKED.get(name.removeprefix(OWN), [])
    return any(level not in levels and any(finer in levels for finer in below) for level, below in walked)


def oracle_of(rows: Mapping[str, Sequence[Mapping[str, Any]]]) -> oracle.CalculatingOracle:
    plain = oracle_cube(rows)
    level = plain.levels

    def lowest(seen: list[Any]) -> Any:
        return min(seen, default=None)

    def highest(seen: list[Any]) -> Any:
        return max(seen, default=None)

    def leaf(price: Decimal | None, small: int | None) -> Decimal | None:
        return None if price is None or small is None else price * small

    def below(paths: Sequence[Sequence[Any]]) -> oracle.Keeps:
        return lambda row: any(
            all(level[name](row) == member for name, member in zip(SHOP, path, strict=False)) for path in paths
        )

    calculations: dict[str, oracle.Calculate] = {
        "rank_rows": oracle.rank("rows", SHOP),
        "rank_price": oracle.rank("price_sum", WORD, ascending=True),
        "total_price": oracle.ancestor("price_sum", SHOP),
        "share_rows": oracle.ancestor("rows", ORIGIN, share=True),
        "parent_area": oracle.ancestor("area", SHOP, parent=True),
        "parent_share": oracle.ancestor("price_sum", DAY, parent=True, share=True),
        "yesterday": oracle.shift("price_sum", DAY, "day"),
        "tomorrow": oracle.shift("rows", DAY, "day", -1, "month"),
        "two_before": oracle.shift("word_max", SHOP, "shop_name", 2),
        "shop_before": oracle.strict_shift("rows", SHOP, "shop"),
        "name_after": oracle.strict_shift("price_sum", SHOP, "shop_name", -2, "region"),
        "running": oracle.cumulative("price_sum", DAY, "day", total),
        "running_rows": oracle.cumulative("rows", SHOP, "shop", highest, partition="region"),
        "rolling": oracle.cumulative("big_sum", DAY, "day", mean, (-1, 1), "month"),
        "ahead": oracle.cumulative("price_sum", WORD, "word", len, (1, None)),
        "peers": oracle.siblings("price_sum", SHOP, mean),
        "best_other": oracle.siblings("day_max", WORD, highest, own=False),
        "some_price": oracle.filtered("price_sum", lambda row: row["word"] in ("a", "b", None)),
        "true_rows": oracle.filtered("rows", lambda row: row["flag"] is True),
        "some_mean": oracle.filtered(
            "mean_price",
            lambda row: row["region"] != "a" and row["day"] is not None and str(row["day"]) >= "2024-02-10",
        ),
        "some_share": oracle.filtered("share_rows", lambda row: row["shop"] is not None and row["shop"] >= 2),
        "some_word": oracle.filtered("one_word", below([["a"], ["b", "A"], [None]])),
        "february": oracle.at("rows", oracle.Place(DAY, lambda row: level["month"](row) == 2)),
        "nowhere": oracle.at(
            "price_sum",
            oracle.Place(SHOP, lambda row: row["region"] == "a"),
            oracle.Place(WORD, lambda row: row["word"] is None),
        ),
        "march_of_february": oracle.at("february", oracle.Place(DAY, lambda row: level["month"](row) == 3)),
        "b_of_some_nowhere": oracle.at("some_nowhere", oracle.Place(SHOP, lambda row: row["region"] == "b")),
        "some_nowhere": oracle.filtered("nowhere", lambda row: row["flag"] is True),
        "per_shop": oracle.per("leaf", ["shop", "day"], total),
        "per_name": oracle.per("price_sum", ["shop_name"], median),
        "per_word": oracle.per("price_sum", ["word"], len),
        "top_word": oracle.extreme_member("rows", "word", largest=True),
        "low_shop": oracle.extreme_member("price_sum", "shop", largest=False),
        "month_before": oracle.date_shift("rows", DAY, "day", months=1),
        "week_after": oracle.date_shift("price_sum", DAY, "day", days=-7),
        "leaf": oracle.formula(leaf, "price_sum", "small_max"),
        "odds": oracle.formula(lambda share, rank: (share or 0.0) + (1 if rank == 1 else 0), "share_rows", "rank_rows"),
        "rank_per": oracle.rank("per_word", SHOP),
        "some_rank": oracle.filtered("rank_rows", lambda row: row["flag"] is not False),
        "share_of_running": oracle.ancestor("running", WORD, share=True),
        "february_running": oracle.at("running", oracle.Place(WORD, lambda row: row["word"] == "a")),
        "month_before_true": oracle.date_shift("true_rows", DAY, "day", months=1),
        "best_rank": oracle.per("rank_price", ["word", "shop"], lowest),
        "true_of_some": oracle.filtered("some_price", lambda row: row["flag"] is True),
        "before_per": oracle.strict_shift("per_word", SHOP, "shop"),
        "per_february": oracle.per("february", ["shop"], total),
        "total_of_top": oracle.ancestor("top_word", SHOP),
        "running_true": oracle.cumulative("true_rows", WORD, "word", total),
        "share_of_all": oracle.coarser("rows", FAMILIES, share=True),
        "above": oracle.coarser("price_sum", FAMILIES, parent=True),
        "share_above": oracle.coarser("rows", [SHOP, WORD], parent=True, share=True),
        "total_of_two": oracle.coarser("area", [ORIGIN, WORD]),
        "place": oracle.rank_of_all("rows"),
        "place_anyway": oracle.rank_of_all("rows", ["word", "region"]),
        "part_anyway": oracle.coarser("rows", [SHOP], share=True, ignored=[*SHOP, "flag"]),
        "yesterday_anyway": oracle.shift("price_sum", DAY, "day", ignored=["word", "price"]),
    }
    calculations |= {f"{OWN}{name}": calculate for name, calculate in calculations.items()}
    small = OracleMeasure(lambda rows: highest([row["small"] for row in rows if row["small"] is not None]))
    measures = {**plain.measures, "small_max": small}
    return oracle.CalculatingOracle(
        plain.facts, plain.levels, plain.hierarchies, measures, plain.orders, calculations=calculations
    )
