"""Trades with a profit in each scenario, seeded queries by their elements, and the same results in plain Python."""

from __future__ import annotations

import numpy as np

SCENARIOS = 4
COLUMNS = {"id": "bigint", "desk": "text", "book": "text", "pnl": "double[]"}
DIMENSIONS = {"Org": ["desk"], "Book": ["book"], "Scenario": {"elements": "pnl"}}
MEASURES = {
    "pnl": {"sum": "pnl"},
    "trades": {"count": "*"},
    "var": {"formula": "-array_quantile(pnl, 0.25)"},
    "whole": {"total": "pnl"},
    "rest": {"formula": "whole - pnl"},
}


def draw_trades(chance, count):
    """Return trades with whole numbers, whose sums are exact in any order."""
    return [
        {
            "id": number,
            "desk": chance.choice("ab"),
            "book": chance.choice(["x", "y", None]),
            "pnl": [float(chance.randint(-9, 9)) for _ in range(SCENARIOS)],
        }
        for number in range(count)
    ]


def draw_query(chance):
    """Return a query that shows or filters the scenarios."""
    levels = chance.sample(["desk", "book"], chance.randint(0, 2))
    measures = [chance.choice(["pnl", "whole", "rest"]), *chance.sample(["trades", "var"], chance.randint(0, 2))]
    where = {"desk": "a"} if chance.random() < 0.3 else {}
    if chance.random() < 0.8:
        levels.insert(chance.randint(0, len(levels)), "scenario")
        where |= chance.choice([{}, {}, {"scenario": [1, 3, 9]}, {"scenario": {"from": 2}}, {"scenario": {"not": [2]}}])
    else:
        where["scenario"] = chance.randint(1, SCENARIOS)
    query = {"measures": measures, "levels": levels, "where": where, "totals": chance.choice(["none", "grand", "all"])}
    if levels and chance.random() < 0.5:
        query["order"] = [{"by": measures[0], "descending": chance.random() < 0.5}]
    if levels and chance.random() < 0.4:
        query |= {"limit": chance.randint(0, 5), "offset": chance.randint(0, 2)}
    if levels and chance.random() < 0.3:
        query["having"] = {measures[0]: {"below": chance.randint(-5, 5)}}
    if levels and chance.random() < 0.3:
        query["top"] = {"count": 2, "per": [chance.choice(levels)]}
    return query


def list_rows(result):
    """Return the rows of a result, each with the number of its rolled up levels."""
    return [(bits.bit_count(), *row) for bits, row in zip(result.grouping, result.rows, strict=True)]


def compute_rows(trades, query):
    """Return what `list_rows` has to return for a query of `draw_query`."""
    levels = query["levels"]
    trades = [trade for trade in trades if query["where"].get("desk", trade["desk"]) == trade["desk"]]
    details = _compute_cells(trades, query, len(levels))
    for measure, bounds in query.get("having", {}).items():
        details = [cell for cell in details if cell[measure] < bounds["below"]]
    depths = {"none": [], "grand": [0], "all": range(len(levels) - 1, -1, -1)}[query["totals"]] if levels else []
    rows = [(0, cell) for cell in _choose_details(details, query)]
    for depth in depths:
        passing = {tuple(cell[level] for level in levels[:depth]) for cell in details} | {()}
        cells = _compute_cells(trades, query, depth)
        rows += [(len(levels) - depth, cell) for cell in cells if tuple(map(cell.get, levels[:depth])) in passing]
    return [(rolled_up, *map(cell.get, (*levels, *query["measures"]))) for rolled_up, cell in rows]


def _compute_cells(trades, query, depth):
    shown = query["levels"][:depth]
    of_rows = [level for level in shown if level != "scenario"]
    groups = {}
    for trade in trades:
        groups.setdefault(tuple(trade[level] for level in of_rows), []).append(trade["pnl"])
    whole = np.sum([trade["pnl"] for trade in trades], axis=0)
    positions = [None]
    if "scenario" in shown or "scenario" not in query["levels"]:
        positions = [place for place in range(1, SCENARIOS + 1) if _passes(place, query["where"].get("scenario"))]
    cells = []
    for members, arrays in groups.items():
        pnl = np.sum(arrays, axis=0)
        for position in positions:
            cell = {**dict(zip(of_rows, members, strict=True)), "trades": len(arrays), "var": -np.quantile(pnl, 0.25)}
            if position is not None:
                arrays_by_name = {"pnl": pnl, "whole": whole, "rest": whole - pnl}
                cell |= {"scenario": position} | {name: array[position - 1] for name, array in arrays_by_name.items()}
            cells.append(cell)
    cells.sort(key=lambda cell: [(cell[level] is None, cell[level]) for level in shown])
    for order in query.get("order", ()):
        cells.sort(key=lambda cell, by=order["by"]: cell.get(by, 0), reverse=order["descending"])
    return cells


def _passes(position, wanted):
    if isinstance(wanted, dict):
        return position >= wanted.get("from", 1) and position not in wanted.get("not", ())
    return wanted is None or position in np.atleast_1d(wanted)


def _choose_details(details, query):
    if top := query.get("top"):
        (level,) = top["per"]
        ranks = [sum(other[level] == cell[level] for other in details[:place]) for place, cell in enumerate(details)]
        details = [cell for cell, rank in zip(details, ranks, strict=True) if rank < top["count"]]
    return details[query.get("offset", 0) :][: query.get("limit")]
