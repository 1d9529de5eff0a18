"""The one model of opened files: the guesses, with everything that the user has chosen on a page or in Python."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from app_framework.database.errors import ModelError
from app_framework.inference.application import INFERENCE_S_MAX
from app_framework.inference.column_words import caption
from app_framework.inference.corrections import CorrectionError, FieldSettings, correct_cube, list_fields
from app_framework.inference.main_date import NO_DATE, choose_main_date
from app_framework.inference.opened.column_types import convert_fields, correct_types, describe_type, list_conversions
from app_framework.inference.opened.converting_reader import ColumnKey
from app_framework.inference.opened.currency_guards import CurrencyColumn, guard_amounts
from app_framework.inference.opened.join_keys import JoinKeys
from app_framework.inference.own_fields import OwnDefinition, PageFormula, add_own_fields, describe_field, list_owners
from app_framework.inference.references import RejectedReference
from app_framework.inference.roles import DOUBTS
from app_framework.inference.saved_application import save_application
from app_framework.inference.structure import change_references, restructure
from app_framework.olap import Cube, CubeQuery, Manager, QueryError
from app_framework.olap.builder.row_formulas import split_formulas
from app_framework.studio.accepted_warnings import AcceptedWarnings
from app_framework.studio.field_traits import find_traits
from app_framework.studio.saved_views import ApplicationViews
from app_framework.studio.saving import FIELDS_MAX, Correction, Corrections, OwnField

if TYPE_CHECKING:
    from app_framework.database.database import Database
    from app_framework.database.model.schema import Reference
    from app_framework.inference.application import InferredApplication
    from app_framework.inference.definitions import Definitions
    from app_framework.inference.model import InferredCube
    from app_framework.inference.opened.conversions import ColumnType
    from app_framework.inference.opened.opened_files import OpenedFiles
    from app_framework.inference.opened.warning_kinds import ModelWarning

FieldPath = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Model:
    """The guesses and the choices from which the cube is built."""

    inferred: InferredApplication  # for the present main table and joins
    main_table: str = ""  # "" until the user chooses it
    main_date: str = ""  # the name of one of its levels; "" until the user chooses it
    removed: tuple[Reference, ...] = ()
    own: Mapping[str, OwnDefinition] = field(default_factory=dict)
    settings: Mapping[FieldPath, Mapping[str, Any]] = field(default_factory=dict)  # only those that were changed
    types: Mapping[ColumnKey, ColumnType] = field(default_factory=dict)
    titles: Mapping[str, str] = field(default_factory=dict)  # of tables whose names are those of their first files


@dataclass(frozen=True, slots=True)
class _Built:
    """The cube of a model."""

    cube: InferredCube
    fields: Mapping[FieldPath, FieldSettings]
    own: Mapping[str, str]  # for each of the user's fields, its name in queries


class OpenedModel:
    """Keeps the running cube and the application that would be saved the same.

    Attributes:
        application: the inferred application with all changes.
        accepted: the warnings that the user has accepted.
        changing: held while the running cube and the application may differ.
    """

    def __init__(self, inferred: InferredApplication, files: OpenedFiles) -> None:
        self.application = inferred
        self.accepted = AcceptedWarnings()
        self._files = files
        self._model = _Model(inferred)
        self._built = _Built(inferred.cube, list_fields(inferred.cube), {})
        self._currencies: Sequence[CurrencyColumn] = []  # those whose amounts the running cube keeps apart
        self._keys = JoinKeys()
        self.changing = asyncio.Lock()

    def describe(self) -> dict[str, object]:
        """Return everything that *Edit model* shows. A field has its path, and its names in queries."""
        application = self.application
        definition = self.application.cube.definition
        names: dict[FieldPath, list[str]] = {
            ("dimensions", dimension.name): [
                level.name for hierarchy in dimension.hierarchies for level in hierarchy.levels
            ]
            for dimension in definition.dimensions
        }
        parts = list_owners(self._model.own).keys() - self._model.own.keys()
        rejected = {rejection.reference: rejection for rejection in application.rejected}
        rejected |= {
            reference: RejectedReference(reference, "you have removed it", True) for reference in self._model.removed
        }
        return {
            "main_table": definition.base,
            "tables": [
                {"name": name, "rows": profile.rows, "columns": [*profile.columns], "types": self._describe_types(name)}
                for name, profile in application.profiles.items()
            ],
            "joins": [{"join": str(link.reference), "reason": link.reason} for link in application.references],
            "rejected": [
                {
                    "join": str(rejection.reference),
                    "reason": rejection.reason,
                    "can_be_accepted": rejection.can_be_declared,
                }
                for rejection in rejected.values()
            ],
            "own": self.describe_own(),
            "fields": [
                {"path": path, "names": names.get(path, path[-1:]), **asdict(settings)}
                for path, settings in self._built.fields.items()
                if path[-1] not in parts
            ],
        }

    def describe_own(self) -> dict[str, dict[str, object]]:
        """Return the user's fields: the name of each in queries, and its definition if a page can edit that."""
        own = self._model.own
        names = self._built.own
        return {name: {"field": names[name], "body": describe_field(definition)} for name, definition in own.items()}

    def describe_doubts(self) -> dict[str, dict[str, object]]:
        """Return the measures that may as well be sums as averages, each with its aggregation and who chose that."""
        doubts: dict[str, dict[str, object]] = {}
        for path, reason in self._model.inferred.cube.reasons.items():
            settings = self._built.fields.get(path)
            if reason not in DOUBTS or settings is None or path[-1] in self._model.own:
                continue
            if settings.aggregation in ("sum", "avg"):
                is_chosen = "aggregation" in self._model.settings.get(self._identify(path), {})
                doubts[path[-1]] = {"aggregation": settings.aggregation, "is_chosen": is_chosen}
        return doubts

    def describe_conversions(self) -> list[dict[str, object]]:
        """Return the columns with corrected types, each with the expression that converts it in a query."""
        conversions = list_conversions(self.application)
        main_table = self.application.cube.definition.base
        return [
            {
                "table": table,
                "column": column,
                "is_main": table == main_table,
                "parts": conversion.write("\0").split("\0"),
            }
            for (table, column), conversion in conversions.items()
        ]

    def list_warnings(self) -> list[ModelWarning]:
        """Return the warnings about corrections that the model lacks, or may lose."""
        return []

    async def store(self) -> None:
        """Make the model last as long as the saved views that refer to it. Those of a notebook end with the node."""

    async def correct(self, corrections: Corrections, manager: Manager, warnings: Sequence[ModelWarning] = ()) -> None:
        """Apply all corrections to the running cube, or none of them. `warnings` are those that can be accepted.

        Raises:
            CorrectionError: one is impossible, or would break a field that the user has added.
        """
        async with self.changing:
            accepted = self.accepted.renew_ids(warnings)
            if corrections.changes_warnings:
                accepted = accepted.change(warnings, corrections.accept_warnings, corrections.restore_warnings)
            if not corrections.changes_cube:
                self.accepted = accepted
                return
            running = self._find_cube(manager)
            model = self._correct_fields(self._model, corrections, manager)
            try:
                model = await _correct_types(model, corrections, running.database)
                model = await _correct_structure(model, corrections, running, self._keys)
                built = build_model(model, running.database)
                await asyncio.to_thread(self._check_linked_fields, built.cube, corrections.define, running)
                await self._adopt(model, built, manager)
                self.accepted = accepted
            except ModelError as error:
                owner, text = _find_owners(error, model)[0]
                if owner and owner not in corrections.own:
                    text = f"Edit or delete {owner!r} first. With this change, {text.splitlines()[0]}"
                elif owner:
                    text = f"{owner}: {text.splitlines()[0]}"  # the other lines point into the formula
                raise CorrectionError(text) from None
            finally:  # after a refusal, these are the earlier references
                joins = [link.reference for link in self.application.references]
                await self._keys.declare(running.database, joins, list_conversions(self.application))

    async def define(self, given: Definitions, manager: Manager) -> None:
        """Add or replace measures and levels, all or none of them. The corrections of other fields stay.

        Raises:
            CorrectionError: one has an error, or would break another field.
        """
        async with self.changing:
            model = _apply_own_fields(self._model, given)
            try:
                await self._adopt(model, build_model(model, self._find_cube(manager).database), manager)
            except ModelError as error:
                lines = (f"{owner}: " * bool(owner) + text for owner, text in _find_owners(error, model))
                raise CorrectionError("\n".join([*lines, "Nothing was changed."])) from None

    def accept(self, ids: Iterable[str]) -> None:
        """Accept the warnings with some ids, if there are such."""
        self.accepted = AcceptedWarnings(dict.fromkeys(ids, "") | self.accepted.entries)

    def forget_gone_warnings(self, present: Sequence[ModelWarning]) -> None:
        """Keep only the acceptances of some warnings, so that an application is saved with no others."""
        self.accepted = self.accepted.restrict(present)

    async def separate_currencies(self, currencies: Sequence[CurrencyColumn], manager: Manager) -> None:
        """Keep the amounts of exactly these currencies apart. The caller holds `changing`."""
        if currencies != self._currencies:
            await manager.replace(guard_amounts(self.application.cube.definition, currencies)[0])
            self._currencies = currencies

    def extend(self, linked: Mapping[str, OwnField], manager: Manager) -> InferredApplication:
        """Return the application with the fields that a link defines. The model stays as it is.

        Raises:
            QueryError, CorrectionError: the cube could not start with one of them.
        """
        cube = self.application.cube
        described = manager.describe(cube.name)
        own = {name: linked_field.to_definition(described) for name, linked_field in linked.items()}
        formulas = {name: definition.body for name, definition in own.items() if isinstance(definition, PageFormula)}
        query = {"measures": [*formulas], "define": formulas}
        if formulas and (problems := manager.cube(cube.name).check(manager.read(cube.name, query))):
            raise QueryError.of(problems)
        extended = add_own_fields(cube, own)[0]
        return replace(self.application, cube=replace(extended, measures=cube.measures | extended.measures))

    def save(
        self,
        application: InferredApplication,
        folder: Path,
        *,
        overwrite: bool,
        views: Path | None,
        warn: Callable[[str], None],
    ) -> Path:
        """Save this application, or one with further fields, as `save_application` does.

        The views in the file `views` join those of the folder. `warn` receives a sentence about each piece of work that
        the application lacks, or has under another name.
        """
        saved_views = ApplicationViews(folder, views)
        file = save_application(
            replace(application, tables=[self._keys.add_settings(table, warn) for table in application.tables]),
            folder,
            overwrite=overwrite,
            settings=saved_views.settings,
            files=self._files,
            accepted=self.accepted.entries,
        )
        saved_views.add_opened(application.cube.name, warn)
        return file

    def _find_cube(self, manager: Manager) -> Cube:
        running = manager.cube(self.application.cube.name)
        assert isinstance(running, Cube), "opened files are in the database of this node"
        return running

    def _identify(self, path: FieldPath) -> FieldPath:
        return _identify(self._model, path)

    def _describe_types(self, table: str) -> list[dict[str, object]]:
        """Return the inferred type of each column of a table, and the chosen one if there is one."""
        study = self.application.study
        assert study is not None
        guessed = next(roles for roles in (study.guessed or study).roles if roles.profile.name == table)
        return [
            {"column": name, "inferred": describe_type(role), "chosen": self._model.types.get((table, name))}
            for name, role in guessed.roles.items()
        ]

    async def _adopt(self, model: _Model, built: _Built, manager: Manager) -> None:
        try:
            await manager.replace(guard_amounts(built.cube.definition, self._currencies)[0])
        except ModelError:
            if not self._currencies:
                raise
            # Either the join to the currencies is gone, or the error is one of the user, who knows no guards.
            await manager.replace(built.cube.definition)
            self._currencies = []
        self._model, self._built, self.application = model, built, replace(model.inferred, cube=built.cube)

    def _correct_fields(self, model: _Model, corrections: Corrections, manager: Manager) -> _Model:
        """Return a model with other settings of fields, other fields of the user, or another main date."""
        cube = self.application.cube
        for correction in corrections.fields:
            if tuple(correction.path) not in self._built.fields:
                raise CorrectionError(f"The cube has no field {'.'.join(correction.path)!r}.")
            model = _apply_settings(model, correction)
        if corrections.main_date is not None:
            names = [name for calendar in find_traits(manager, cube.name).dates for name in calendar.names]
            if corrections.main_date not in (NO_DATE, *names):
                raise CorrectionError(f"The cube has no date {corrections.main_date!r}.")
            model = replace(model, main_date=corrections.main_date.rpartition(".")[2])
        described = manager.describe(cube.name)
        own = {
            name: definition.to_definition(described) if definition else None
            for name, definition in corrections.own.items()
        }
        return _apply_own_fields(model, own)

    def _check_linked_fields(self, cube: InferredCube, linked: Mapping[str, OwnField], running: Cube) -> None:
        """Refuse a cube in which a formula or ranges of a link would stop working."""
        for name, own in linked.items():
            before, after = (version.measures.get(own.ranges or "", {}) for version in (self.application.cube, cube))
            if "closing" in after and "closing" not in before:
                raise CorrectionError(f"A closing balance has no ranges. Delete {name!r} first.")
        formulas = {
            name: {"formula": linked_field.formula}
            for name, linked_field in linked.items()
            if linked_field.formula is not None
        }
        if not formulas:
            return
        with closing(Cube.of(cube.definition, running.database)) as corrected:
            for name, part in split_formulas(formulas).items():
                query = CubeQuery([name], define={name: part.body})
                if (problems := corrected.check(query)) and not running.check(query):
                    raise CorrectionError(
                        f"Edit or delete {part.owner!r} first. With this change, {problems[0].detail}"
                    )


async def _correct_types(model: _Model, corrections: Corrections, database: Database) -> _Model:
    """Return a model whose columns have other types. `_correct_structure` then infers its fields again."""
    if not corrections.types:
        return model
    given = {(correction.table, correction.column): correction.type for correction in corrections.types}
    for table, column in given.keys() - model.types.keys():
        if given[table, column] is None and column not in getattr(database.tables.get(table), "columns", ()):
            raise CorrectionError(f"There is no column {table}.{column}.")
    types = {key: kind for key, kind in {**model.types, **given}.items() if kind is not None}
    before = model.inferred.study
    assert before is not None
    study = await database.submit_job(
        lambda reader: correct_types(reader, database, before, types), INFERENCE_S_MAX
    ).wait()
    return replace(model, inferred=replace(model.inferred, study=study), types=types)


async def _correct_structure(model: _Model, corrections: Corrections, running: Cube, keys: JoinKeys) -> _Model:
    """Return a model with another main table or other joins, which the database has from now on."""
    if corrections.main_table is None and not (corrections.join or corrections.unjoin or corrections.types):
        return model
    before = model.inferred
    main_table = corrections.main_table or model.main_table
    references = change_references(before.references, corrections.join, corrections.unjoin)
    await keys.declare(running.database, [link.reference for link in references], list_conversions(before))
    inferred = await restructure(running.database, before, references, main_table)
    known = [*model.removed, *(link.reference for link in before.references)]
    removed = tuple(reference for reference in known if all(reference != link.reference for link in references))
    is_gone = model.main_date not in (NO_DATE, *(level.name for level in inferred.cube.definition.levels))
    main_date = "" if is_gone and corrections.main_date is None else model.main_date
    return replace(model, inferred=inferred, main_table=main_table, main_date=main_date, removed=removed)


def build_model(model: _Model, database: Database) -> _Built:
    """Return the cube of a model."""
    cube, own = add_own_fields(model.inferred.cube, model.own)
    if model.main_date:
        cube = choose_main_date(cube, model.main_date)
    fields = {
        path: replace(field_settings, **model.settings.get(_identify(model, path), {}))
        for path, field_settings in list_fields(cube).items()
    }
    if title := model.titles.get(cube.base or cube.name):
        cube = replace(cube, caption=caption(title))
    return _Built(convert_fields(correct_cube(cube, fields), model.inferred, database), fields, own)


def _identify(model: _Model, path: FieldPath) -> FieldPath:
    """Return the key of a field's settings. Another main table has other fields, and a join may move a level."""
    return model.inferred.cube.base or model.inferred.cube.name, "level" if len(path) > 2 else path[0], path[-1]


def _apply_settings(model: _Model, correction: Correction) -> _Model:
    key = _identify(model, tuple(correction.path))
    cleared = {"level": None, "per": None} if correction.aggregation else {}
    given = correction.model_dump(exclude={"path"}, exclude_none=True)
    return replace(model, settings={**model.settings, key: {**model.settings.get(key, {}), **cleared, **given}})


def _apply_own_fields(model: _Model, given: Mapping[str, OwnDefinition | None]) -> _Model:
    """Return a model with further fields of the user, and without those that are None. Both lose their settings."""
    own = {name: definition for name, definition in {**model.own, **given}.items() if definition is not None}
    if sum(not isinstance(definition, Mapping) for definition in own.values()) > FIELDS_MAX:
        raise CorrectionError(f"Pages can add at most {FIELDS_MAX} fields to a model. Delete some first.")
    return replace(
        model, own=own, settings={key: settings for key, settings in model.settings.items() if key[-1] not in given}
    )


def _find_owners(error: ModelError, model: _Model) -> list[tuple[str, str]]:
    """Return each problem with the field of the user that has it, or with an empty name."""
    owners = list_owners(model.own)
    return [
        (next((owners[key] for key in problem.path[::-1] if key in owners), ""), problem.sentence)
        for problem in error.problems
    ]
