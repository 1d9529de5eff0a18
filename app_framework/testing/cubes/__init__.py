"""Cubes in tests: their rows, models and answers, alone and on the nodes of a `DistributionTestHelper`.

Start reading at `cube_tester.py`.
"""
