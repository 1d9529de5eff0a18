"""Calculated measures over the generated cube, and queries that use them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, cast

from hypothesis import strategies as st

from app_framework.olap import CubeDefinition
from tests.olap.generated_cube import (
    CUBE,
    LEVELS,
    TOPICS,
    DrawnQuestions,
)

CALCULATED: dict[str, Mapping[str, object]] = {
    "rank_rows": {"rank": "rows", "hierarchy": "Shop"},
    "rank_price": {"rank": "price_sum", "hierarchy": "Word", "ascending": True},
    "total_price": {"total": "price_sum", "hierarchy": "Shop"},
    "share_rows": {"share": "rows", "hierarchy": "Origin"},
    "parent_area": {"parent_value": "area", "hierarchy": "Shop"},
    "parent_share": {"parent_share": "price_sum", "hierarchy": "Day"},
    "yesterday": {"shift": "price_sum", "level": "day"},
    "tomorrow": {"shift": "rows", "level": "day", "offset": -1, "partition": "month"},
    "two_before": {"shift": "word_max", "level": "shop_name", "offset": 2},
    "shop_before": {"shift": "rows", "level": "shop", "strict": True},
    "name_after": {"shift": "price_sum", "level": "shop_name", "offset": -2, "strict": True, "partition": "region"},
    "running": {"cumulative": "price_sum", "level": "day"},
    "running_rows": {"cumulative": "rows", "level": "shop", "aggregate": "max", "partition": "region"},
    "rolling": {"cumulative": "big_sum", "level": "day", "aggregate": "avg", "window": [-1, 1], "partition": "month"},
    "ahead": {"cumulative": "price_sum", "level": "word", "aggregate": "count", "window": [1, None]},
    "peers": {"siblings": "price_sum", "hierarchy": "Shop", "aggregate": "avg"},
    "best_other": {"siblings": "day_max", "hierarchy": "Word", "aggregate": "max", "exclude_self": True},
    "some_price": {"filter": "price_sum", "where": {"word": ["a", "b", None]}},
    "true_rows": {"filter": "rows", "where": {"flag": True}},
    "some_mean": {"filter": "mean_price", "where": {"region": {"not": ["a"]}, "day": {"from": "2024-02-10"}}},
    "some_share": {"filter": "share_rows", "where": {"shop": {"from": 2}}},
    "some_word": {"filter": "one_word", "where": {"Shop": {"path": [["a"], ["b", "A"], [None]]}}},
    "february": {"at": "rows", "members": {"month": 2}},
    "nowhere": {"at": "price_sum", "members": {"region": "a", "word": None}},
    "march_of_february": {"at": "february", "members": {"month": 3}},
    "b_of_some_nowhere": {"at": "some_nowhere", "members": {"region": "b"}},
    "some_nowhere": {"filter": "nowhere", "where": {"flag": True}},
    "per_shop": {"per": ["shop", "day"], "aggregate": "sum", "of": "leaf"},
    "per_name": {"per": ["shop_name"], "aggregate": "median", "of": "price_sum"},
    "per_word": {"per": ["word"], "aggregate": "count", "of": "price_sum"},
    "top_word": {"max_member": "rows", "level": "word"},
    "low_shop": {"min_member": "price_sum", "level": "shop"},
    "month_before": {"date_shift": "rows", "level": "day", "by": "P1M"},
    "week_after": {"date_shift": "price_sum", "level": "day", "by": "-P7D"},
    "leaf": {"formula": "price_sum * small_max"},
    "small_max": {"max": "small"},
    "odds": {"formula": "coalesce(share_rows, 0) + case when rank_rows = 1 then 1 else 0 end"},
    "rank_per": {"rank": "per_word", "hierarchy": "Shop"},
    "some_rank": {"filter": "rank_rows", "where": {"flag": [True, None]}},
    "share_of_running": {"share": "running", "hierarchy": "Word"},
    "february_running": {"at": "running", "members": {"word": "a"}},
    "month_before_true": {"date_shift": "true_rows", "level": "day", "by": "P1M"},
    "best_rank": {"per": ["word", "shop"], "aggregate": "min", "of": "rank_price"},
    "true_of_some": {"filter": "some_price", "where": {"flag": True}},
    "before_per": {"shift": "per_word", "level": "shop", "strict": True},
    "per_february": {"per": ["shop"], "aggregate": "sum", "of": "february"},
    "total_of_top": {"total": "top_word", "hierarchy": "Shop"},
    "running_true": {"cumulative": "true_rows", "level": "word", "aggregate": "sum"},
    "share_of_all": {"share": "rows"},
    "above": {"parent_value": "price_sum"},
    "share_above": {"parent_share": "rows", "hierarchy": ["Shop", "Word"]},
    "total_of_two": {"total": "area", "hierarchy": ["Origin", "Word"]},
    "place": {"rank": "rows"},
    "place_anyway": {"rank": "rows", "ignore": ["Word", "region"]},
    "part_anyway": {"share": "rows", "hierarchy": "Shop", "ignore": ["Shop", "flag"]},
    "yesterday_anyway": {"shift": "price_sum", "level": "day", "ignore": ["Word.Word", "Price"]},
}

OWN = "own "
"""The beginning of the names of measures that queries define for themselves."""

CALCULATIONS = CubeDefinition.of("sales", base="facts", dimensions={}, measures=CALCULATED)
WITH_CALCULATIONS = replace(CUBE, measures=(*CUBE.measures, *CALCULATIONS.measures))


HAVING = st.fixed_dictionaries({}, optional={
    "rank_rows": st.fixed_dictionaries({"to": st.integers(1, 3)}),
    "peers": st.just({"not": [None]}),
    "rows": st.fixed_dictionaries({"above": st.sampled_from([0, 0.5, 1])}),
})  # fmt: skip


NAMES = [name for name in CALCULATED if name != "small_max"]  # an aggregation, which a query cube cannot define
EXACT = ["rank_rows", "yesterday", "running", "per_shop", "top_word", "february"]


@st.composite
def questions(draw: st.DrawFn) -> dict[str, Any]:
    generator = DrawnQuestions(draw, replace(TOPICS, measures=[*NAMES, "rows"]))
    question = generator.draw_query()
    arrangement = generator.arrangement(question, [*LEVELS, *EXACT])
    own = [
        name for name in cast("list[str]", question["measures"]) if name not in ("rows", *EXACT) and draw(st.booleans())
    ]
    return {
        **question,
        **arrangement,
        "measures": [f"{OWN}{name}" if name in own else name for name in cast("list[str]", question["measures"])],
        "define": {f"{OWN}{name}": CALCULATED[name] for name in own},
        "having": draw(st.one_of(st.just({}), st.just({}), HAVING)),
    }
