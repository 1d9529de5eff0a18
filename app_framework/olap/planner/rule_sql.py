"""The condition of a cube rule as SQL."""

from __future__ import annotations

import json
from collections.abc import Sequence
from datetime import date, datetime, time
from decimal import Decimal

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import literal
from app_framework.olap.model.dimension import Condition
from app_framework.olap.planner.cells import ConditionWriter, RowSource
from app_framework.olap.query import member_text


def write_rule(rule: Condition, facts: RowSource) -> str:
    """Return the condition of a rule as SQL without parameters, which the source of a table cannot have."""
    return _LiteralWriter(facts).write_rule(rule)


class _LiteralWriter(ConditionWriter):
    """Writes conditions with their values as SQL literals."""

    def bind(self, value: object) -> str:
        """Return a value as SQL."""
        if isinstance(value, bool | int | Decimal):
            return member_text(value)  # with an exponent, a decimal would be read as a double
        if isinstance(value, float):
            return f"CAST({literal(repr(value))} AS DOUBLE)"
        if isinstance(value, datetime):
            kind = "TIMESTAMPTZ" if value.tzinfo else "TIMESTAMP"
            return f"CAST({literal(value.isoformat())} AS {kind})"
        if isinstance(value, date | time):
            return f"CAST({literal(value.isoformat())} AS {'DATE' if isinstance(value, date) else 'TIME'})"
        return literal(str(value))

    def _array(self, kind: DataType, members: Sequence[object]) -> str:
        # The engine reads one literal several times as fast as a list of them.
        texts = json.dumps([None if member is None else member_text(member) for member in members], ensure_ascii=False)
        element = "VARCHAR" if kind.family == "text" else kind.sql
        return f"unnest(CAST(from_json({literal(texts)}, '[\"VARCHAR\"]') AS {element}[]))"
