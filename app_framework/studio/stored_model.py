"""The model of `af open`, whose corrections last until the same files are opened again."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, override

from pydantic import ValidationError

from app_framework.inference.corrections import CorrectionError
from app_framework.inference.opened.column_types import list_text_columns, list_uses, retain_uses
from app_framework.inference.opened.model_file import Entries, EntryKey, ModelFile, ModelFileError
from app_framework.inference.opened.warning_kinds import ModelWarning
from app_framework.inference.own_fields import describe_field
from app_framework.inference.structure import restructure
from app_framework.olap import Manager
from app_framework.studio.accepted_warnings import AcceptedWarnings
from app_framework.studio.opened_model import OpenedModel, build_model
from app_framework.studio.saving import Corrections

if TYPE_CHECKING:
    from app_framework.database.database import Database
    from app_framework.inference.application import InferredApplication
    from app_framework.inference.files.data_files import OpenedTables

STAGES = (
    ("type",),
    ("join", "guessed_join"),
    ("main_table", "guessed_main_table"),
    ("own",),
    ("main_date",),
    ("field",),
)
"""The kinds of entries that change the model, in the order in which they depend on each other."""
ACCEPTED = "accepted_warning"
GUESSES = frozenset({"cube", "table", "use", "guessed_join", "guessed_main_table"})
"""The kinds of entries that are not the user's work. Views rely on them, and more files could change the guess."""


class StoredModel(OpenedModel):
    """A model that writes each change to a file.

    Attributes:
        restored: the number of corrections that were restored from the file.
    """

    def __init__(
        self, inferred: InferredApplication, database: Database, opened: OpenedTables, file: ModelFile
    ) -> None:
        super().__init__(inferred, opened.files)
        self.restored = 0
        self._database = database
        self._opened = opened
        self._file = file
        self._declared = {str(link.reference) for link in inferred.references if link.found is None}
        self._stored: Entries = {}  # the entries of the file that the model has
        self._skipped: dict[EntryKey, str] = {}  # the other entries, each with the reason
        self._failure = ""  # the reason why the file cannot be read or written
        self._storing = asyncio.Lock()

    async def restore(self, entries: Entries, manager: Manager, failure: str = "") -> None:
        """Apply the entries of the file, as far as they fit the data. `failure` says why it could not be read."""
        self._failure = failure
        if not entries:
            return
        await self._restore_guesses(entries, manager)
        for kinds in STAGES:
            await self._restore_stage({key: value for key, value in entries.items() if key[0] in kinds}, manager)
        if ("main_table",) not in entries:
            self._model = replace(self._model, main_table="")
        self.accepted = AcceptedWarnings(
            {key[-1]: text if isinstance(text, str) else "" for key, text in entries.items() if key[0] == ACCEPTED}
        )
        known = GUESSES.union(*STAGES, [ACCEPTED])
        self._skipped |= {key: "this release does not know it." for key in entries if key[0] not in known}
        self._stored = {key: value for key, value in entries.items() if key not in self._skipped}
        self.restored = sum(key[0] not in (*GUESSES, ACCEPTED) for key in self._stored)

    @override
    async def correct(self, corrections: Corrections, manager: Manager, warnings: Sequence[ModelWarning] = ()) -> None:
        await super().correct(corrections, manager, warnings)
        await self.store(discards_skipped=corrections.discard_skipped)

    @override
    async def store(self, *, discards_skipped: bool = False) -> None:
        async with self._storing:
            entries = self._list_entries()
            # The files of a table may be missing today, and return.
            removed = [key for key in self._stored if key not in entries and key[0] not in ("table", "use")]
            if discards_skipped:
                removed += [key for key in self._skipped if key not in entries]
            elif ("guessed_main_table",) in self._skipped and entries.pop(("guessed_main_table",), None) is None:
                removed.append(("guessed_main_table",))  # the user has chosen another one
            changed = {key: value for key, value in entries.items() if self._stored.get(key) != value}
            # These may have been restored from the views of an earlier release, so that the file lacks them.
            changed |= {key: entries[key] for key in (("cube",), ("guessed_main_table",)) if key in entries}
            try:
                await asyncio.to_thread(self._file.update, changed, removed)
            except ModelFileError as error:
                self._failure = str(error)
                return
            self._failure = ""
            self._stored = entries
            self._skipped = {key: why for key, why in self._skipped.items() if key not in (*entries, *removed)}

    @override
    def list_warnings(self) -> list[ModelWarning]:
        texts = []
        for key, why in self._skipped.items():
            reason = why.removeprefix(f"{key[-1]}: ").partition(" Did you mean")[0].rstrip(".")
            texts.append(f"{_describe_entry(key)} is skipped until it fits the data again: {reason}")
        if self._failure:
            texts.append(f"{self._failure}, so corrections last only until you stop. To begin a new file, add --fresh")
        return [ModelWarning("corrections", text, ()) for text in texts]

    @override
    def describe(self) -> dict[str, object]:
        return {**super().describe(), "is_stored": not self._failure, "skipped": len(self._skipped)}

    async def _restore_guesses(self, entries: Entries, manager: Manager) -> None:
        """Give columns their earlier uses, and the model the settings of fields that other main tables have."""
        inferred = self._model.inferred
        study = inferred.study
        assert study is not None
        uses = {(key[1], key[2]): str(use) for key, use in entries.items() if key[0] == "use" and len(key) == 3}
        retained = retain_uses(study, uses)
        if retained.roles != study.roles:
            main_table = inferred.cube.definition.base
            inferred = await restructure(
                self._database, replace(inferred, study=retained), inferred.references, main_table
            )
        model = replace(self._model, inferred=inferred, titles=self._opened.titles)
        built = build_model(model, self._database)
        if built.cube != self.application.cube:
            await self._adopt(model, built, manager)
        self._model = model

    async def _restore_stage(self, entries: Entries, manager: Manager) -> None:
        """Apply entries together, or else one by one until no further one fits. They may depend on each other."""
        if not entries or not await self._attempt(entries, manager):
            return
        waiting = dict(entries)
        while True:
            reasons = {key: await self._attempt({key: value}, manager) for key, value in waiting.items()}
            failed = {key: why for key, why in reasons.items() if why}
            if len(failed) in (0, len(waiting)):
                self._skipped |= failed
                return
            waiting = {key: waiting[key] for key in failed}

    async def _attempt(self, entries: Entries, manager: Manager) -> str:
        """Apply all of some entries, or return the reason against one."""
        try:
            corrections = self._read_entries(entries)
            if corrections.model_dump(exclude_defaults=True):
                await super().correct(corrections, manager)
        except CorrectionError as error:
            return str(error).splitlines()[0]
        except ValidationError, TypeError, KeyError, IndexError:
            return "it cannot be read."
        return ""

    def _read_entries(self, entries: Entries) -> Corrections:
        """Return the changes that the model lacks."""
        model = self._model
        main_table = model.inferred.cube.definition.base
        joins = {str(link.reference) for link in model.inferred.references}
        paths = {self._identify(path): path for path in self._built.fields}
        wanted: dict[str, Any] = {"types": [], "join": [], "unjoin": [], "own": {}, "fields": []}
        for (kind, *names), value in entries.items():
            if kind == "type":
                wanted["types"].append({"table": names[0], "column": names[1], "type": value["type"]})
            elif kind in ("join", "guessed_join") and value is True:
                wanted["join"] += {names[0]} - joins
            elif kind == "join":
                is_newly_declared = names[0] in self._declared and not value["was_declared"]
                wanted["unjoin"] += [] if is_newly_declared else {names[0]} & joins
            elif kind == "main_table":
                wanted["mainTable"] = value
            elif kind == "guessed_main_table" and value != main_table and not model.main_table:
                wanted.setdefault("mainTable", value)
            elif kind == "main_date":
                wanted["mainDate"] = value
            elif kind == "own":
                wanted["own"][names[0]] = value
            elif kind == "field" and tuple(names) in paths:
                wanted["fields"].append({**value, "path": [*paths[tuple(names)]]})
            elif kind == "field" and names[0] != main_table and names[0] in model.inferred.profiles:
                # It applies again when its table becomes the main one.
                self._model = replace(self._model, settings={**self._model.settings, tuple(names): dict(value)})
            elif kind == "field":
                raise CorrectionError("the cube no longer has this field.")
        return Corrections.model_validate(wanted)

    def _list_entries(self) -> dict[EntryKey, Any]:
        model = self._model
        inferred = model.inferred
        main_table = inferred.cube.definition.base
        entries = self._list_guesses()
        texts = {(table.name, name) for table in inferred.tables for name in list_text_columns(inferred, table)}
        for key, kind in model.types.items():
            entries["type", *key] = {"type": kind, "is_loaded_as_text": kind == "text" and key in texts}
        for link in inferred.references:
            text = str(link.reference)
            if text not in self._declared:
                is_guess = link.found is not None or ("guessed_join", text) in self._stored
                entries["guessed_join" if is_guess else "join", text] = True
        joins = {str(link.reference) for link in inferred.references}
        for stored, value in self._stored.items():  # a removed join stays so, also if today's files do not suggest it
            if stored[0] == "join" and value is not True and stored[1] not in joins:
                entries[stored] = value
        for reference in model.removed:
            entries["join", str(reference)] = {"was_declared": str(reference) in self._declared}
        entries["main_table" if model.main_table else "guessed_main_table",] = main_table
        if model.main_date:
            entries["main_date",] = model.main_date
        for name, definition in model.own.items():
            entries["own", name] = describe_field(definition)
        for accepted, text in self.accepted.entries.items():
            entries[ACCEPTED, accepted] = text or True
        present = {*map(self._identify, self._built.fields)}
        for path, settings in model.settings.items():
            if path in present or path[0] != main_table:
                entries["field", *path] = dict(settings)
        return entries

    def _list_guesses(self) -> dict[EntryKey, Any]:
        inferred = self._model.inferred
        files = self._opened.files
        entries: dict[EntryKey, Any] = {("cube",): inferred.cube.name}
        for name, group in files.groups.items():
            first = group[0]
            columns = files.list_columns(name)
            entries["table", name] = {
                "format": first.format,
                "columns": columns,
                "sheets": [*first.sheets],
                "file": first.path,
            }
        assert inferred.study is not None
        for table in (inferred.study.guessed or inferred.study).roles:
            uses = list_uses(table, is_main=table.profile.name == inferred.cube.definition.base)
            entries |= {("use", table.profile.name, name): use for name, use in uses.items()}
        return entries


def _describe_entry(key: Sequence[str]) -> str:
    kind, *names = key
    if kind == "type":
        return f"the type of {'.'.join(names)}"
    if kind in ("join", "guessed_join"):
        return f"the join {' '.join(names)}"
    if kind in ("main_table", "guessed_main_table", "main_date"):
        return f"the earlier main {kind.rpartition('_')[2]}"
    if kind == "own":
        return f"your field {key[-1]!r}"
    return f"the correction of {key[-1]!r}"
