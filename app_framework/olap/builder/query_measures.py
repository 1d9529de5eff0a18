"""Measures and levels that a query defines for itself, in the language of the model."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field, replace
from types import MappingProxyType
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework._internal.tabular.quoting import quote
from app_framework.database.errors import ModelProblem
from app_framework.errors import near_matches
from app_framework.olap.builder.computed_levels import EXPRESSION, LevelComputer, with_computed
from app_framework.olap.builder.cube_builder import ModelBuilder
from app_framework.olap.builder.double_counting import check_repeated_sums, check_running_totals
from app_framework.olap.builder.row_formulas import Part, split_formulas
from app_framework.olap.errors import INVALID_QUERY, UNKNOWN_LEVEL, UNKNOWN_MEASURE, QueryProblem
from app_framework.olap.long_queries import has_long_definitions
from app_framework.olap.model.aggregation import AGGREGATIONS, Aggregations
from app_framework.olap.model.cube_model import AggregateMeasure, applications_of
from app_framework.olap.model.hidden_columns import find_hidden_columns
from app_framework.olap.model.language import LOOKUP, PYTHON, ROWS_BEHIND
from app_framework.olap.model.reader import MeasureReader
from app_framework.olap.model.tree import find_owner

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.olap.model.definition import MeasureDefinition
    from app_framework.olap.query import CubeQuery

MODELS_MAX = 100
"""The number of models that are cached, each with the measures of other queries."""

CALLS_MAX = 50
"""The most aggregations in the formulas of a query."""

ONLY_IN_MODELS = {PYTHON: "runs Python code", LOOKUP: "reads a table beside the cube"}
"""The kinds of measures that a query cannot define, with the reason."""

GROWING = frozenset({
    "lpad", "rpad", "format", "printf", "concat", "concat_ws", "||", "replace", "regexp_replace", "overlay",
    "list_value", "to_base", "url_encode", "bin", "hex", "regexp_escape", "split", "str_split", "string_split",
})  # fmt: skip
"""Functions whose results can be much larger than their arguments, at least when they are nested.

A short text could fill the memory with them.
"""


JOINING = frozenset({
    "||", "concat", "concat_ws", "split", "str_split", "string_split", "replace", "regexp_replace", "lpad", "rpad",
    "overlay",
})  # fmt: skip
"""Functions that build texts. A defined level cannot use another one, so its own expression bounds its size."""


@dataclass(eq=False, repr=False)
class DefinedMeasures:
    """Adds the measures that queries define to the model of one cube."""

    model: CubeModel  # the model of the cube
    database: Database  # knows the types of columns
    # the aggregations that measures may use
    aggregations: Aggregations = field(default_factory=lambda: AGGREGATIONS)
    _: KW_ONLY
    # For a query cube, the columns of each application. Without them, its nodes decide whether they have a column.
    columns: Mapping[str, Collection[str] | None] | None = None
    _models: RecentValues[str, tuple[CubeModel, tuple[QueryProblem, ...]]] = field(
        default_factory=lambda: RecentValues(MODELS_MAX), init=False
    )

    def model_for(self, query: CubeQuery) -> tuple[CubeModel, tuple[QueryProblem, ...]]:
        """Return the model with the measures of a query, and the errors in them. With errors, it has none of them.

        Models are cached, because clients repeat their queries.
        """
        if not query.define:
            return self.model, ()
        zone = query.time_zone or self.model.time_zone
        key = json.dumps([query.to_dict()["define"], zone], sort_keys=True, default=str)
        if (known := self._models.get(key)) is not None:
            return known
        model, problems = self._extended(query.definitions, zone)
        if problems:
            refused = self.model, tuple(_convert_problem(problem, self.model.unavailable) for problem in problems)
            return self._models.keep(key, refused) if has_long_definitions(query.define) else refused
        return self._models.keep(key, (model, ()))

    def _extended(
        self, measures: Mapping[str, Mapping[str, object]], time_zone: str
    ) -> tuple[CubeModel, list[ModelProblem]]:
        problems: list[ModelProblem] = []
        reader = MeasureReader(problems, self.aggregations)
        levels = {name: body for name, body in measures.items() if EXPRESSION in body}
        parts = split_formulas(measures, self.aggregations)
        calls = {name: part for name, part in parts.items() if part.aggregate}
        if len(calls) > CALLS_MAX:
            text = f"the formulas of a query can have at most {CALLS_MAX} aggregations; these have {len(calls):,}."
            return self.model, [ModelProblem(("define",), "TOO_LARGE", text)]
        read = [
            reader.measure(name, part.declaration, ("define", part.owner))
            for name, part in parts.items()
            if name not in levels
        ]
        positions = (elements.level.name for elements in self.model.elements)
        known = {name.casefold(): name for name in (*self.model.measures, *self.model.level_names, *positions)}
        for name, part in parts.items():
            if same := known.get(name.casefold()):
                text = f"cube {self.model.name!r} has {same!r} already; call this measure otherwise."
                problems.append(ModelProblem(("define", part.owner), "DUPLICATE_NAME", text))
        problems += (problem for declared in read if declared and (problem := self._refused(declared)) is not None)
        if problems:
            return self.model, problems
        builder = ModelBuilder(self.database, self.aggregations, without=GROWING, time_zone=time_zone)
        model = self.model
        if levels:
            computer = LevelComputer(model, self.database, GROWING - JOINING)
            found = [computer.dimension(name, body, ("define", name)) for name, body in levels.items()]
            if computer.problems:
                return model, list(computer.problems)
            model = with_computed(model, [dimension for dimension in found if dimension is not None])
        declared = [definition for definition in read if definition is not None]
        if self.columns is not None:  # only its data cubes know their tables, and check `each` against them
            declared = [replace(definition, each="") for definition in declared]
        model = builder.extended(model, declared)
        if builder.problems:
            return model, list(map(self._explained, builder.problems))
        if problems := [*check_running_totals(model, declared)]:
            return model, problems
        if self.columns is not None:  # it has only columns of base tables, and its data cubes check for hidden ones
            return self._over_applications(model, self.columns, declared)
        hidden = [*self._refuse_hidden(model, calls)] if calls else []
        return model, hidden or [*check_repeated_sums(model, declared)]

    def _refuse_hidden(self, extended: CubeModel, calls: Mapping[str, Part]) -> Iterator[ModelProblem]:
        """Yield a problem for each column of a hidden field that a formula reads. Rules have removed theirs already."""
        hidden = find_hidden_columns(self.model)
        for name, measure in extended.measures.items():
            part = calls.get(extended.find_owner(name))
            if part is not None and isinstance(measure, AggregateMeasure):
                for _, column in sorted(measure.columns & hidden):
                    text = f"column {column!r} belongs to a hidden field, so a formula cannot read it."
                    yield ModelProblem(("define", part.owner, "formula"), "HIDDEN_COLUMN", text)

    def _over_applications(
        self,
        model: CubeModel,
        columns: Mapping[str, Collection[str] | None],
        definitions: Sequence[MeasureDefinition],
    ) -> tuple[CubeModel, list[ModelProblem]]:
        """Return the model of a query cube with the applications that can aggregate the new measures."""
        measures = dict(model.measures)
        problems = []
        for definition in definitions:
            own = (measure for name, measure in model.measures.items() if find_owner(name) == definition.name)
            if aggregates := [measure for measure in own if isinstance(measure, AggregateMeasure)]:
                read = {name for aggregate in aggregates for _, name in aggregate.columns}
                having = frozenset(name for name, known in columns.items() if known is None or read <= {*known})
                measures |= {aggregate.name: replace(aggregate, applications=having) for aggregate in aggregates}
                if not having:
                    text = (
                        "no application has all of these columns; define a measure for each, and a formula over them."
                    )
                    problems.append(ModelProblem(definition.path, "NOT_DISTRIBUTABLE", text))
        for name in (definition.name for definition in definitions if definition.name.startswith(ROWS_BEHIND)):
            count = measures[name]
            counted = name.removeprefix(ROWS_BEHIND)
            if isinstance(count, AggregateMeasure) and counted in measures:
                measures[name] = replace(count, applications=count.applications & applications_of(counted, measures))
        return replace(model, measures=MappingProxyType(measures)), problems

    def _explained(self, problem: ModelProblem) -> ModelProblem:
        """Return a problem in the words of a query cube, whose own table has other names."""
        if self.columns is None or problem.code != "UNKNOWN_COLUMN" or not problem.word:
            return problem
        if problem.word in self.model.measures:
            text = f"{problem.word!r} is a measure, not a column; `per` aggregates a measure."
            return replace(problem, message=text, near=())
        known = {name for columns in self.columns.values() for name in columns or ()}
        text = f"no application has a column {problem.word!r} in the base table of its cube."
        return replace(problem, message=text, near=near_matches(problem.word, known))

    def _refused(self, measure: MeasureDefinition) -> ModelProblem | None:
        """Return the reason why a query cannot define a measure, None if it can."""
        if measure.kind not in ONLY_IN_MODELS:
            return None
        text = f"`{measure.kind}` {ONLY_IN_MODELS[measure.kind]}; only the model of the cube can have such a measure."
        return ModelProblem(measure.path, "NOT_IN_QUERIES", text)


def define_aliases(model: CubeModel, query: CubeQuery) -> CubeQuery:
    """Return a query that defines the aliases of measures that it names, so that its result has these names."""
    formulas = {
        name: {"formula": quote(own), **({"format": pattern} if (pattern := model.measures[own].format) else {})}
        for name in (*query.measures, *query.having)
        if name not in query.define and (own := model.resolve_measure(name)) != name
    }
    return query.copy_with(define={**query.define, **formulas}) if formulas else query


def _convert_problem(problem: ModelProblem, unavailable: Mapping[str, str]) -> QueryProblem:
    """Return a problem of a model as one of the query, with the reason if it names something unavailable."""
    code = problem.code if problem.code in (UNKNOWN_LEVEL, UNKNOWN_MEASURE) else INVALID_QUERY
    return QueryProblem(code, problem.where, unavailable.get(problem.word, problem.message), problem.near)
