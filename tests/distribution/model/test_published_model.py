"""What a data cube publishes, and what it keeps to itself."""

from __future__ import annotations

import json
from collections.abc import Mapping

import pytest

from app_framework.database import Database, Table
from app_framework.database.errors import ModelError
from app_framework.distribution.errors import InvalidContributionError
from app_framework.distribution.model.model_publisher import Concealment, publish_model
from app_framework.distribution.model.published_model import PublishedModel
from app_framework.olap import Cube, CubeDefinition
from tests.distribution.published import SALES, a_cube

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cube() -> Cube:
    """A cube with some of everything."""
    return a_cube()


def test_an_outline_travels_as_json_and_arrives_equal(cube: Cube) -> None:
    """What one node publishes the other reads, captions and formats too."""
    outline = publish_model(cube.model)
    arrived = PublishedModel.parse(travelled(cube))
    assert arrived == outline
    assert arrived.digest == outline.digest
    assert arrived.measure["revenue"].caption == "Revenue"


def test_definitions_name_levels_in_full(cube: Cube) -> None:
    """In the cube of another application a short name could mean something else, so none travels."""
    measures = publish_model(cube.model).measure
    assert measures["before"].options == {"level": "Day.Day.date", "by": "P1M"}
    assert measures["place_rank"].options == {"hierarchy": "Geo.Place"}
    assert measures["per_city"].options == {"per": ["Geo.Place.city"], "aggregate": "avg"}
    assert measures["north"].options["where"] == {
        "Geo.Place.region": ["N", None],
        "Geo.Place": {"path": [["N", "Oslo"]]},
    }


def test_equal_outlines_mean_the_same_however_they_look(cube: Cube) -> None:
    """Captions, formats and spaces are no part of a definition; what is aggregated, and of which type, is."""
    again = {"sum": "  amount", "caption": "Umsatz"}
    same = publish_model(a_cube(revenue=again).model)
    assert same == publish_model(cube.model)
    assert same.digest != publish_model(cube.model).digest
    wider = Table("sales", columns={**SALES.columns, "amount": "decimal(18,2)"})
    changed = publish_model(a_cube(wider, revenue=again).model)
    assert changed.measure["revenue"] != same.measure["revenue"]
    assert changed.measure["margin"] == same.measure["margin"]


def test_what_is_concealed_is_not_published(cube: Cube) -> None:
    """Of a concealed hierarchy or measure only its name is reported, so that others know why it is missing."""
    concealment = Concealment(hierarchies=["Rank"], measures=["cost", "margin"])
    outline = publish_model(cube.model, concealment)
    assert "Geo.Rank" not in outline.hierarchy
    assert "cost" not in outline.measure
    assert outline.concealed_hierarchies == {"Geo.Rank": ("ranked",)}
    assert outline.concealed_measures == {"cost", "margin"}
    assert "place + 1" not in json.dumps(outline.to_json())


def test_the_visible_model_is_near_to_nothing_concealed(cube: Cube) -> None:
    """A data cube that is asked from elsewhere answers over a model without what it conceals."""
    visible = Concealment(hierarchies=["Geo.Rank"], measures=["cost"]).of(cube.model).visible(cube.model)
    assert not visible.find_levels("ranked")
    assert "Rank" not in " ".join(visible.level_names)
    assert "cost" not in visible.measures
    assert "cost" in cube.model.measures


@pytest.mark.parametrize(
    ("concealment", "code", "said"),
    [
        (Concealment(hierarchies=["Plac"]), "UNKNOWN_HIERARCHY", "has no hierarchy 'Plac'. Did you mean: Place"),
        (Concealment(measures=["revenu"]), "UNKNOWN_MEASURE", "has no measure 'revenu'. Did you mean: revenue"),
        (Concealment(hierarchies=["Currency"]), "SLICING_HIERARCHY", "hierarchy Currency.Currency is slicing"),
        (Concealment(branches=["master"]), "CONCEALED_MASTER", "branch 'master' cannot be concealed"),
    ],
)  # fmt: skip
def test_what_cannot_be_concealed_is_refused(cube: Cube, concealment: Concealment, code: str, said: str) -> None:
    """Names that mean nothing are reported before the node answers."""
    with pytest.raises(ModelError) as refused:
        publish_model(cube.model, concealment)
    problem = refused.value.problems[0]
    assert problem.code == code
    assert said in str(problem)


REVEALING: dict[str, object] = {
    "margin_rate": {"formula": "margin / revenue"},
    "doubled": {"formula": "margin_rate * 2"},
    "copied": {"formula": "revenue-cost"},
    "margin_rank": {"rank": "margin"},
    "margin_share": {"share": "doubled"},
    "margin_before": {"shift": "margin", "level": "city"},
    "margin_sum": {"cumulative": "margin_before", "level": "city"},
    "best_city": {"max_member": "margin", "level": "city"},
    "margin_north": {"filter": "margin", "where": {"region": "N"}},
    "margin_total": {"total": "margin"},
    "margin_mean": {"per": ["city"], "of": "margin", "aggregate": "avg"},
}
CITIES: dict[str, object] = {
    "last_city": {"max": "city"},
    "first_city": {"first": "upper(city)", "by": "day"},
    "in_oslo": {"at": "revenue", "members": {"city": "Oslo"}},
    "city_share": {"share": "revenue", "hierarchy": ["Rank", "Place"]},
    "of_place": {"formula": "place_rank + 1"},
}


@pytest.mark.parametrize(
    ("concealment", "more", "revealing"),
    [
        (Concealment(measures=["margin"]), REVEALING, {*REVEALING}),
        (Concealment(measures=["cost"]), REVEALING, {*REVEALING, "margin"}),
        (Concealment(measures=["last"]), {"again": {"last": "amount", "by": "day"}}, {"again"}),
        (Concealment(hierarchies=["Place"]), CITIES, {*CITIES, "north", "place_rank", "per_city"}),
        (Concealment(hierarchies=["Day"]), {"newest": {"max": "day"}}, {"before", "newest"}),
    ],
)
def test_measures_that_would_reveal_what_is_concealed_are_concealed_too(
    concealment: Concealment, more: Mapping[str, object], revealing: set[str]
) -> None:
    """Whatever is built on it, names it or has its values; not what only reads the same rows."""
    harmless: dict[str, object] = {"cities": {"count_distinct": "city"}, "part": {"share": "revenue"}}
    cube = a_cube(**more, **harmless)
    outline = publish_model(cube.model, concealment)
    assert outline.concealed_measures == {*concealment.measures, *revealing}
    assert set(outline.measure) == set(cube.model.measures) - outline.concealed_measures
    published = json.dumps([measure["argument"] for measure in outline.to_json()["measures"]])  # type: ignore[index, attr-defined]
    assert not any(name in published for name in concealment.measures)


def test_a_lookup_is_left_to_the_query_cube_unless_concealed() -> None:
    """A query cube takes neither tables nor code from other nodes."""
    table = Table("rates", key="region", columns={"region": "varchar", "rate": "double"})
    measures: dict[str, object] = {
        "revenue": {"sum": "amount"},
        "rate": {"lookup": "rates.rate", "by": {"region": "region"}},
    }
    definition = CubeDefinition.of("sales", base="sales", dimensions={"Geo": ["region"]}, measures=measures)
    model = Cube.of(definition, Database.open(tables=[SALES, table])).model
    outline = publish_model(model)
    assert ([*outline.measure], [*outline.merged_measures], outline.concealed_measures) == (
        ["revenue"],
        ["rate"],
        {"rate"},
    )
    assert not publish_model(model, Concealment(measures=["rate"])).merged_measures


HIERARCHY: dict[str, object] = {
    "dimension": "D", "name": "H", "slicing": False, "default": None, "caption": None, "description": None,
    "folder": None, "visible": True, "levels": [],
}  # fmt: skip
LEVEL: dict[str, object] = {
    "name": "l", "type": "DATE", "text": "", "caption": None, "description": None, "format": None, "visible": True,
    "order": {"listed": [], "key": "", "descending": False, "text": ""},
}  # fmt: skip
MEASURE: dict[str, object] = {
    "name": "m", "kind": "formula", "argument": "1", "result": "BIGINT", "options": {}, "types": [], "caption": None,
    "format": None, "description": None, "folder": None, "visible": True,
}  # fmt: skip


def travelled(cube: Cube) -> dict[str, object]:
    """What arrives of a cube's outline."""
    arrived: dict[str, object] = json.loads(json.dumps(publish_model(cube.model).to_json()))
    return arrived


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"measures": 3}, "'measures' of a published model: Input should be a valid array"),
        ({"measures": [{"name": "m"}]}, "'measures.0.kind' of a published model: Field required"),
        (
            {"hierarchies": [HIERARCHY]},
            "'hierarchies.0.levels' of a published model: Tuple should have at least 1",
        ),
        ({"hierarchies": [{**HIERARCHY, "levels": [{**LEVEL, "type": "dat"}]}]}, "there is no type 'dat'"),
        ({"hierarchies": [{**HIERARCHY, "levels": [LEVEL], "default": "soon"}]}, "'soon' is not a member"),
        ({"concealed-measures": [1]}, "'concealed-measures.0' of a published model: Input should be a valid string"),
        ({"measures": [{**MEASURE, "kind": "sum"}]}, "measure 'm' has 0 arguments"),
        (
            {"measures": [{**MEASURE, "kind": "quantile", "types": ["INTEGER"]}]},
            "has options that quantile does not support",
        ),
        ({"measures": [{**MEASURE, "kind": "shift"}]}, "measure 'm' needs `level`"),
        ({"measures": [{**MEASURE, "kind": "shift", "options": {"level": 3}}]}, "`level` is the name of a level"),
        ({"measures": [{**MEASURE, "kind": "own"}]}, "has the kind 'own', which only its own node can compute"),
    ],
)
def test_what_is_no_outline_is_refused(cube: Cube, change: dict[str, object], said: str) -> None:
    """A node of another version, or none at all, is recognized as such."""
    with pytest.raises(InvalidContributionError, match="not a contribution") as refused:
        PublishedModel.parse({**travelled(cube), **change})
    assert said in str(refused.value)
    with pytest.raises(InvalidContributionError):
        PublishedModel.parse([])


def test_no_code_comes_from_another_node(cube: Cube) -> None:
    """A query cube imports nothing because a data cube says so."""
    stranger = {**MEASURE, "kind": "python", "argument": "os:getcwd", "options": {"of": ["revenue"], "type": "double"}}
    with pytest.raises(InvalidContributionError, match="'python', which only its own node can compute"):
        PublishedModel.parse({**travelled(cube), "measures": [stranger]})
