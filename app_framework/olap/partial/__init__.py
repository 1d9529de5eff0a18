"""Partial queries: the cells that each node computes from its rows, and their merging to one result.

split_plan = split(plan_query(model, query))
result = await PartialExecutor(cube.model, database).answer(PartialQuery(split_plan.asked))
cells = await CellMerger(model, empty_database).cells(split_plan, [ApplicationPart(...)], query)

Start reading at `plan_splitter.py`.
"""
