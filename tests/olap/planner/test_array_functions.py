"""Every function over arrays, compared with numpy. Null is missing and skipped; NaN is unknown and spreads."""

from decimal import Decimal
from math import ceil, isnan, nan
from random import Random

import numpy as np
import pyarrow as pa
import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.expressions.functions import FUNCTIONS
from app_framework.olap import Cube, CubeDefinition, CubeQuery, QueryError

MEASURES = {name: {"sum": name} for name in "vwk"}
DEFINITION = CubeDefinition.of("c", base="t", dimensions={"Trade": ["id"]}, measures=MEASURES)


def summarize(function, array, size_min=1):
    known = [float(each) for each in array if each is not None]
    return np.asarray(function(known)).tolist() if len(known) >= size_min else None


def combine(function, left, right):
    pairs = zip(left, right if isinstance(right, list) else [right] * len(left), strict=True)
    return [None if None in (a, b) or (function is np.divide and not b) else function(a, b) for a, b in pairs]


def sort(values):
    return np.sort(values) + 0 * np.sum(values)


def find(array, value):
    is_known = value is not None and not any(each is not None and isnan(each) for each in array)
    return array.index(value) + 1 if is_known and value in array else None


FORMULAS = {
    "array_sum(v)": lambda v, w, k: summarize(np.sum, v),
    "array_avg(v)": lambda v, w, k: summarize(np.mean, v),
    "array_min(v)": lambda v, w, k: summarize(np.min, v),
    "array_max(v)": lambda v, w, k: summarize(np.max, v),
    "array_stddev(v)": lambda v, w, k: summarize(lambda x: np.std(x, ddof=1), v, 2),
    "array_length(v)": lambda v, w, k: len(v),
    "array_element(v, -1)": lambda v, w, k: v[-1] if v else None,
    "array_extract(v, 1)": lambda v, w, k: v[0] if v else None,
    "array_quantile(v, 0)": lambda v, w, k: summarize(np.min, v),
    "array_quantile(v, 0.05)": lambda v, w, k: summarize(lambda x: np.quantile(x, 0.05), v),
    "array_lowest(v, 3)": lambda v, w, k: summarize(lambda x: sort(x)[:3], v),
    "array_lowest(-v, 0.25)": lambda v, w, k: summarize(lambda x: sort(np.negative(x))[: ceil(len(x) / 4)], v),
    "array_slice(v, 2, 4)": lambda v, w, k: v[1:4],
    "2 * array_slice(v, -3, -1)": lambda v, w, k: combine(np.multiply, v[-3:], 2),
    "array_position(v, k)": lambda v, w, k: find(v, k),
    "array_position(v, array_min(w))": lambda v, w, k: find(v, summarize(np.min, w)),
    "array_scale(v, k)": lambda v, w, k: combine(np.multiply, v, k),
    "k * v * 0.5": lambda v, w, k: combine(np.multiply, v, k and k / 2),
    "v / k": lambda v, w, k: combine(np.divide, v, k),
    "v * array_min(w * 2)": lambda v, w, k: combine(np.multiply, v, summarize(lambda x: 2 * np.min(x), w)),
    "v + w": lambda v, w, k: combine(np.add, v, w),
    "v - w": lambda v, w, k: combine(np.subtract, v, w),
    "v * w": lambda v, w, k: combine(np.multiply, v, w),
    "v / w": lambda v, w, k: combine(np.divide, v, w),
    "greatest(v, 0)": lambda v, w, k: [summarize(np.max, [each, 0]) for each in v],
    "greatest(v, w)": lambda v, w, k: [summarize(np.max, pair) for pair in zip(v, w, strict=True)],
    "least(k, v, w)": lambda v, w, k: [summarize(np.min, [k, *pair]) for pair in zip(v, w, strict=True)],
}


def compute(formulas, rows, v="double[]", w="double[]", **more):
    with Database.open(tables=[Table("t", columns={"id": "bigint", "v": v, "w": w, "k": "integer"})]) as database:
        database.commit([Insert("t", pa.Table.from_pylist([{"id": i, **row} for i, row in enumerate(rows)]))])
        define = {f"m{i}": {"formula": formula} for i, formula in enumerate(formulas)}
        query = CubeQuery([*define], ["id"], define=define | more)
        return [row[1:] for row in Cube.of(DEFINITION, database).query_sync(query).rows]


def as_floats(value):
    return [*map(as_floats, value)] if isinstance(value, list) else None if value is None else float(value)


def test_every_function_is_compared():
    assert {name for name in FUNCTIONS if name.startswith("array") and f"{name}(" not in "".join(FORMULAS)} == set()


@pytest.mark.slow
@pytest.mark.parametrize(
    "kind", ["double", *(pytest.param(each, marks=pytest.mark.slow) for each in ("float", "integer", "decimal(9,2)"))]
)
def test_functions_agree_with_numpy(kind):
    chance = Random(kind)
    elements = [*range(-9, 10), None, None, *([nan, 0.25, -1.5] if kind in ("double", "float") else [])]
    rows = [
        {"k": chance.choice([None, 0, -2, 3]), **{name: chance.choices(elements, k=size) for name in "vw"}}
        for size in [0, 1, 2, 5, 20] * 30
    ]
    for row, found in zip(rows, compute(FORMULAS, rows, f"{kind}[]", f"{kind}[]"), strict=True):
        for (formula, expect), value in zip(FORMULAS.items(), found, strict=True):
            assert as_floats(value) == pytest.approx(expect(**row), nan_ok=True), (formula, row)


def test_components_add_up_to_the_value_at_risk():
    pnl = np.random.default_rng(1).normal(size=(4, 50))
    component = "array_element(v, array_position(whole, array_max(array_lowest(whole, 3))))"
    more = {"whole": {"total": "v"}, "deviation": {"array_stddev": "v"}}
    found = np.array(compute([component, "deviation"], [{"v": each} for each in pnl], **more))
    assert found[:, 0] == pytest.approx(pnl[:, pnl.sum(0).argsort()[2]])
    assert found[:, 1] == pytest.approx(pnl.std(1, ddof=1))


@pytest.mark.slow
def test_extremes_keep_all_digits_and_skip_null_arrays():
    coarse, fine = [Decimal("1.5")], [Decimal("1.5001")]
    rows = [{"v": coarse, "w": fine}, {"v": None, "w": fine}]
    found = compute(["greatest(v, w)", "greatest(v, 1.5001)"], rows, "decimal(9,1)[]", "decimal(9,4)[]")
    assert found == [(fine, fine), (fine, None)]


def test_extremes_refuse_different_lengths():
    with pytest.raises(QueryError, match="arrays of 1 and 2 elements cannot be put together"):
        compute(["least(v, w)"], [{"v": [1.0], "w": [1.0, 2.0]}])
