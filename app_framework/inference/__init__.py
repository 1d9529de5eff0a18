"""Inference of cubes from tables: the role of each column, hierarchies, references, and what a user sees first.

tables = tables_of_files(["sales.csv"])
with Database.open(tables=tables) as database:
    application = await infer_application(database, tables, {})
application.cube.definition
"""
