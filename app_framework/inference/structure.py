"""Corrections of the structure of an inferred application: its main table and its joins."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from app_framework.database.database import Database
from app_framework.database.model.schema import Reference, ReferenceSyntaxError
from app_framework.errors import near_matches
from app_framework.inference.application import INFERENCE_S_MAX, InferredApplication, build_application
from app_framework.inference.corrections import CorrectionError
from app_framework.inference.main_table import choose_main_table
from app_framework.inference.opened.converting_reader import ConvertingReader
from app_framework.inference.references import FoundReference, reach_tables


def change_references(
    references: Sequence[FoundReference], added: Sequence[str], removed: Sequence[str]
) -> list[FoundReference]:
    """Return references without some, and with others. A new one gets a free name, so that no path changes.

    Raises:
        CorrectionError: a text is no reference, or there is no such reference to remove.
    """
    if unknown := {*removed} - {str(link.reference) for link in references}:
        raise CorrectionError(f"The model has no join `{min(unknown)}`.")
    remaining = [link for link in references if str(link.reference) not in removed]
    for text in added:
        try:
            new = Reference.parse(text)
        except ReferenceSyntaxError as error:
            raise CorrectionError(str(error)) from None
        if any(replace(link.reference, name=new.name) == new for link in remaining):
            continue  # another window has added it
        while any((link.reference.source, link.reference.name) == (new.source, new.name) for link in remaining):
            new = replace(new, name="_".join((*new.source_columns, new.name)).replace(" ", "_"))
        remaining.append(FoundReference(new, None))
    return remaining


async def restructure(
    database: Database, application: InferredApplication, references: Sequence[FoundReference], main_table: str
) -> InferredApplication:
    """Return an application with other references or another main table. Its cube keeps the name that links have.

    Without `main_table`, the main table changes only if a new reference leads to it from a better one.

    Raises:
        CorrectionError: there is no such table.
    """
    study = application.study
    name = application.cube.name
    assert study is not None
    if not main_table:
        present = application.cube.definition.base
        best = await database.submit_job(
            lambda reader: choose_main_table(
                ConvertingReader(reader, study.conversions, database), study.roles, references
            ),
            INFERENCE_S_MAX,
        ).wait()
        is_new = present in reach_tables(references, best) - reach_tables(application.references, best)
        main_table = best if is_new else present
    if main_table not in application.profiles:
        near = "".join(f" Did you mean {match!r}?" for match in near_matches(main_table, application.profiles)[:1])
        raise CorrectionError(f"There is no table {main_table!r}.{near}")
    built = await database.submit_job(
        lambda reader: build_application(
            ConvertingReader(reader, study.conversions, database), database, study, references, main_table
        ),
        INFERENCE_S_MAX,
    ).wait()
    return replace(built, cube=replace(built.cube, name=name, base=main_table))
