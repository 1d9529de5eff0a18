"""Lets PostgreSQL answer in spite of a division by zero, to learn whether the result depends on that quotient.

SQL does not define whether an expression is computed for a row that a filter then drops. So one server can fail where
the other rightly answers.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from tests.sql_endpoint.differential.servers import Connection

SUBSTITUTES = ("", "0", "7919", "-7919")
"""The results to try for a division by zero. The empty text stands for null."""

_DEFINE_OPERATORS = """
CREATE SCHEMA lenient;
DO $$ DECLARE own record; BEGIN
    FOR own IN
        SELECT oprname, oprcode, oprleft::regtype AS a, oprright::regtype AS b, oprresult::regtype AS result
        FROM pg_operator JOIN pg_type ON pg_type.oid = oprresult
        WHERE oprname IN ('/', '%') AND typname ~ '^(int[248]|float[48]|numeric)$' AND oprleft <> 'money'::regtype
    LOOP
        EXECUTE format(
            $f$ CREATE FUNCTION lenient.%1$s(%2$s, %3$s) RETURNS %4$s STABLE STRICT LANGUAGE plpgsql AS $body$ BEGIN
                IF $2 = 0 THEN RETURN nullif(current_setting('lenient.substitute'), ''); END IF;
                RETURN $1 OPERATOR(pg_catalog.%5$s) $2;
            END $body$;
            CREATE OPERATOR lenient.%5$s (FUNCTION = lenient.%1$s, LEFTARG = %2$s, RIGHTARG = %3$s) $f$,
            own.oprcode, own.a, own.b, own.result, own.oprname
        );
    END LOOP;
END $$;
SET LOCAL search_path = lenient, pg_catalog, public
"""


@contextmanager
def substitute_quotients(reference: Connection, substitute: str) -> Iterator[None]:
    """Give each division by zero in a block some result."""
    with reference.transaction(force_rollback=True):
        reference.execute(_DEFINE_OPERATORS)
        reference.execute("SELECT set_config('lenient.substitute', $1, true)", [substitute])
        yield
