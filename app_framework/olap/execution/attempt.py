"""The fallback from shortcuts to the plain statement, for cubes and data cubes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.tabular.errors import EngineError
from app_framework.database.errors import ResultTooLargeError
from app_framework.olap.errors import is_uncorrectable

if TYPE_CHECKING:
    from app_framework.olap.aggregates.aggregate import Aggregate


@dataclass(slots=True)
class Attempt:
    """The shortcuts that a read may take. Each can fail where the plain statement would not.

    An aggregate may be impossible to correct. A rewrite may need more memory, or compute a value of a row that a filter
    leaves out.
    """

    among: Sequence[Aggregate] | None = None  # the aggregates that may answer; None for all
    may_rewrite: bool = True
    has_rewritten: bool = False  # set by the read
    lacked_memory: bool = False  # whether a rewritten statement ran out of memory, which puts the estimates in doubt

    def run[T](self, read: Callable[[], T]) -> T:
        """Retry a read with fewer shortcuts until it succeeds, or fails for another reason."""
        while True:
            try:
                return read()
            except (EngineError, ResultTooLargeError) as error:
                if not self.fall_back(error):
                    raise

    def fall_back(self, error: EngineError | ResultTooLargeError) -> bool:
        """Give up the shortcut that may have caused an error, and return whether there was one."""
        if self.among is None and is_uncorrectable(error):
            self.among = ()
            return True
        if self.may_rewrite and self.has_rewritten and _may_be_caused_by_rewrite(error):
            self.may_rewrite = False
            self.lacked_memory = isinstance(error, ResultTooLargeError)
            return True
        return False


def _may_be_caused_by_rewrite(error: EngineError | ResultTooLargeError) -> bool:
    """Return whether memory ran out or a value was refused, such as one that a commit added outside of a bitmap."""
    return error.kind == "value" if isinstance(error, EngineError) else error.limit is None
