"""Inference of cubes from tables: the role of each column, hierarchies, references, and what a user sees first.

tables = tables_of_files(["sales.csv"])
with Database.open(tables=tables) as database:
    application = await infer_application(database, tables)
application.cube.definition
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.inference.application import (
        InferredApplication as InferredApplication,
        infer_application as infer_application,
    )
    from app_framework.inference.files.data_files import tables_of_files as tables_of_files
    from app_framework.inference.model import InferredCube as InferredCube

lazy_exports(
    globals(),
    {
        "app_framework.inference.application": ["InferredApplication", "infer_application"],
        "app_framework.inference.files.data_files": ["tables_of_files"],
        "app_framework.inference.model": ["InferredCube"],
    },
)
