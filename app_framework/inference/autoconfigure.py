"""Creation of the cube that is inferred from the tables of an application. `af open` adds it to one."""

from __future__ import annotations

from app_framework._internal.progress import progress
from app_framework.boot import bean, configuration
from app_framework.database.database import Database
from app_framework.database.properties import DatabaseProperties
from app_framework.inference.application import InferredApplication, infer_application
from app_framework.olap.model.definition import CubeDefinition


@configuration
class InferenceConfiguration:
    """Infers a cube from the loaded tables."""

    @bean
    async def inferred_application(self, database: Database, properties: DatabaseProperties) -> InferredApplication:
        """The tables and the cube."""
        with progress("Finding levels and measures"):
            return await infer_application(database, properties.declared())

    @bean
    def inferred_cube(self, inferred_application: InferredApplication) -> CubeDefinition:
        """The declaration of the cube, which the manager builds like any other."""
        return inferred_application.cube.definition
