"""Value at risk from arrays of scenarios, against numpy over the same numbers.

These are processor times of all threads, for 50,000 trades with 250 scenarios in 100 books. numpy computes the same
answer from one matrix in memory. The aggregate has a row for each book. The firm has 100,000 trades in four currencies.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from benchmarks.comparison import Case, Target

TRADES = 50_000
SCENARIOS = 250
BOOKS = 100
QUANTILE = 0.01
TABLE = Table("trades", key=["trade"], columns={"trade": "bigint", "book": "bigint", "pnl": "double[]"})
MEASURES = {"pnl": {"sum": "pnl"}, "var": {"array_quantile": "pnl", "q": QUANTILE}}
WORST_TRADES = CubeQuery(["var"], ["trade"], order=[{"by": "var"}], limit=10)
BY_BOOK = CubeQuery(["var"], ["book"])

FIRM_TRADES = 100_000
CURRENCIES = 4
DATED_TRADES = Table(
    "trades",
    key=["as_of", "trade"],
    columns={"as_of": "date", "trade": "bigint", "book": "bigint", "currency": "bigint", "pnl": "double[]"},
)
RATES = Table("rates", key=["currency"], columns={"currency": "bigint", "rate": "double"})
BY_TRADE = {"pnl": {"sum": "pnl * rates.rate"}}
BY_CURRENCY = {
    "local": {"sum": "pnl"},
    "rate": {"lookup": "rates.rate", "by": {"currency": "currency"}},
    "converted": {"formula": "local * rate"},
    "pnl": {"per": ["currency"], "aggregate": "sum", "of": "converted"},
}

Numbers = NDArray[np.float64]


@contextlib.contextmanager
def compare_with_numpy(rows: int) -> Iterator[Sequence[Case]]:
    """Yield the comparisons by trade and by book. Each kind of write has a database of its own."""
    with contextlib.ExitStack() as opened:
        still, growing, corrected = (
            _Portfolio(opened.enter_context(Database.open(tables=[TABLE])), min(TRADES, rows // 10)) for _ in range(3)
        )
        cases = [
            ("trades", "Value at risk of each trade, the ten worst", still.time_trades, still.compute_trades, 10),
            ("books", "… by book, from an aggregate", still.time_books, still.compute_books, 1.5),
            ("new", "… after a new trade", growing.time_after_addition, growing.compute_books, 3),
            ("corrected", "… after a corrected trade", corrected.time_after_correction, corrected.compute_books, 3),
        ]
        yield [
            Case(f"vectors-{name}", title, ours, {"numpy": partial(_time_numpy, theirs)}, Target(limit))
            for name, title, ours, theirs, limit in cases
        ]


@contextlib.contextmanager
def compare_after_changes(rows: int) -> Iterator[Sequence[Case]]:
    """Yield the value at risk of the firm after an amendment, and after a new exchange rate."""
    with Database.open(tables=[DATED_TRADES, RATES], references=["trades.currency -> rates.currency"]) as database:
        firm = _Firm(database, min(FIRM_TRADES, rows // 10))
        yield [
            Case(
                "vectors-amended", "Value at risk of the firm after one amendment", firm.time_after_amendment,
                {"the unchanged query": firm.time_unchanged}, Target(3),
            ),
            Case(
                "vectors-rate", "… after a new rate, converted by currency", firm.time_after_rate,
                {"converting each trade": firm.time_joined_after_rate}, Target(0.1),
            ),
        ]  # fmt: skip


class _Firm:
    """Trades in several currencies. One cube converts their sums, and another one each trade."""

    def __init__(self, database: Database, trades: int) -> None:
        self._database = database
        self._chance = np.random.default_rng(1)
        self._pnl: Numbers = self._chance.normal(size=(trades, SCENARIOS))
        self._rates = np.ones(CURRENCIES)
        self._commit_rates()
        self._commit_trades(np.arange(trades))
        self._converting, self._joining = (self._open_cube(measures) for measures in (BY_CURRENCY, BY_TRADE))

    def time_unchanged(self) -> float:
        """Time the query as it runs on an aggregate that is up to date."""
        self._converting.aggregates.advance().result()
        return self._time_query(self._converting)

    def time_after_amendment(self) -> float:
        """Time the second of two amendments, because only a repeated query has running sums."""
        for trade in self._chance.integers(len(self._pnl), size=2):
            self._pnl[trade] = self._chance.normal(size=SCENARIOS)
            self._commit_trades(np.array([trade]))
            elapsed_ms = self._time_query(self._converting)
        return elapsed_ms

    def time_after_rate(self) -> float:
        self._commit_rates()
        return self._time_query(self._converting)

    def time_joined_after_rate(self) -> float:
        self._commit_rates()
        return self._time_query(self._joining)

    def _open_cube(self, measures: Mapping[str, object]) -> Cube:
        dimensions = {"AsOf": {"levels": ["as_of"], "slicing": True}, "Book": ["book"], "Currency": ["currency"]}
        var = {"var": {"formula": f"-array_quantile(pnl, {QUANTILE})"}}
        definition = CubeDefinition.of(
            "risk", base="trades", dimensions=dimensions, measures={**measures, **var}, aggregates="none"
        )
        cube = Cube.of(definition, self._database)
        if measures is BY_CURRENCY:  # each new rate would outdate an aggregate of the other cube
            cube.aggregates.build(cube.aggregates.shape(["as_of", "currency"])).result()
        return cube

    def _commit_rates(self) -> None:
        self._rates[1] = self._chance.uniform(0.5, 2)
        self._database.commit([Insert("rates", pa.table({"currency": np.arange(CURRENCIES), "rate": self._rates}))])

    def _commit_trades(self, trades: NDArray[np.int64]) -> None:
        columns = {
            "as_of": np.full(len(trades), "2025-01-06", "datetime64[D]"),
            "trade": trades,
            "book": trades % BOOKS,
            "currency": trades % CURRENCIES,
            "pnl": pa.ListArray.from_arrays(np.arange(len(trades) + 1) * SCENARIOS, self._pnl[trades].ravel()),
        }
        self._database.commit([Insert("trades", pa.table(columns))])

    def _time_query(self, cube: Cube) -> float:
        started = time.process_time()
        ((var,),) = cube.query_sync(CubeQuery(["var"])).rows
        elapsed_ms = (time.process_time() - started) * 1000
        rates = self._rates[np.arange(len(self._pnl)) % CURRENCIES]
        np.testing.assert_allclose(np.array(var), -np.quantile(np.einsum("t,ts", rates, self._pnl), QUANTILE))
        return elapsed_ms


class _Portfolio:
    """The same trades in a cube and in a matrix."""

    def __init__(self, database: Database, trades: int) -> None:
        self._database = database
        self._chance = np.random.default_rng(1)
        self._pnl: Numbers = self._chance.normal(size=(trades, SCENARIOS))
        self._commit(0, trades)
        definition = CubeDefinition.of(
            "risk", base="trades", dimensions={"Book": ["book", "trade"]}, measures=MEASURES, aggregates=[["book"]]
        )
        self._cube = Cube.of(definition, database)
        self._cube.aggregates.build(self._cube.aggregates.shape(["book"])).result()

    def compute_trades(self) -> Numbers:
        return np.sort(np.quantile(self._pnl, QUANTILE, axis=1))[:10]

    def compute_books(self) -> Numbers:
        books = np.arange(len(self._pnl)) % BOOKS
        sums = [self._pnl[books == book].sum(0) for book in np.unique(books)]
        return np.asarray(np.quantile(sums, QUANTILE, axis=1))

    def time_trades(self) -> float:
        return self._time_query(WORST_TRADES, self.compute_trades())

    def time_books(self) -> float:
        return self._time_query(BY_BOOK, self.compute_books())

    def time_after_addition(self) -> float:
        self._pnl = np.vstack([self._pnl, self._chance.normal(size=SCENARIOS)])
        self._commit(len(self._pnl) - 1, len(self._pnl))
        return self.time_books()

    def time_after_correction(self) -> float:
        trade = int(self._chance.integers(len(self._pnl)))
        self._pnl[trade] = self._chance.normal(size=SCENARIOS)
        self._commit(trade, trade + 1)
        return self.time_books()

    def _commit(self, first: int, end: int) -> None:
        trades = np.arange(first, end)
        pnl = pa.ListArray.from_arrays(np.arange(len(trades) + 1) * SCENARIOS, self._pnl[first:end].ravel())
        self._database.commit([Insert("trades", pa.table({"trade": trades, "book": trades % BOOKS, "pnl": pnl}))])

    def _time_query(self, query: CubeQuery, expected: Numbers) -> float:
        started = time.process_time()
        rows = self._cube.query_sync(query).rows
        elapsed_ms = (time.process_time() - started) * 1000
        np.testing.assert_allclose(np.array([row[-1] for row in rows]), expected)
        return elapsed_ms


def _time_numpy(compute: Callable[[], Numbers]) -> float:
    started = time.process_time()
    compute()
    return (time.process_time() - started) * 1000
