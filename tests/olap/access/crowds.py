"""Readers who ask at the same time, and a count of the statements that they share."""

import asyncio
import logging
from contextlib import contextmanager

from app_framework._internal.concurrency.tenants import Tenant, working_for
from app_framework.security.cube_rules import ReadablePart, UserValues

BYTES_MAX = 1_000_000


def make_reader(cube, level, *members, hide=(), **fixed):
    return cube.readable(ReadablePart(({**fixed, level: UserValues(members)},), frozenset(hide)))


async def ask(reader, query, tenant=None):
    """Return all that a reader learns from a query."""
    try:
        with working_for(tenant and Tenant(tenant, BYTES_MAX)):
            cells = await reader.query(query)
    except Exception as error:
        return type(error), str(error)
    return cells.columns, cells.rows, cells.grouping, cells.versions, cells.hints, cells.periods


async def ask_together(readers, query):
    return await asyncio.gather(*(ask(reader, query, f"tenant {at}") for at, reader in enumerate(readers)))


@contextmanager
def in_company(reader):
    """Let a further tenant read throughout a block, and wait until the crowd knows its large members."""
    crowd = reader._crowd
    with working_for(Tenant("another tenant", BYTES_MAX)), crowd.reading("another"), working_for(None):
        reader.database.submit_job(crowd._count_rows).result()
        yield


class Statements(logging.Handler):
    """The outcomes of shared statements, from the log."""

    def __init__(self):
        super().__init__()
        self.served = []  # the number of readers of each
        self.failures = []

    def emit(self, record):
        if "has served" in record.msg:
            self.served.append(record.args[1])
        elif "readers run alone" in record.msg:
            self.failures.append(record)


@contextmanager
def record_statements():
    logger = logging.getLogger("app_framework.olap.rewrites")
    level = logger.level
    statements = Statements()
    logger.setLevel(logging.DEBUG)
    logger.addHandler(statements)
    try:
        yield statements
    finally:
        logger.removeHandler(statements)
        logger.setLevel(level)
