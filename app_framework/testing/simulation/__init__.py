"""A simulated machine for whole applications: one event loop, threads that take turns, virtual time and seeded chance.

Start reading at `machine.py`.
"""
