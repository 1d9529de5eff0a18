"""Generated requests for every route that writes: valid ones, invalid ones, and absurd ones."""

import json
from dataclasses import dataclass, field
from random import Random
from urllib.parse import quote

import pyarrow as pa

from tests.distribution.log.planning import TABLES, configure

VALUES = {
    "double": [0.1, -0.0, 0.0, "NaN", "Infinity", "-inf", 1e308, 5e-324, "1e999"],
    "float": [0.1, 1e39, "NaN", 16777217],
    "text": ["", " ", "NULL", "a\0b", "\ud800", 'it\'s "x", [é]\\', "x" * 70_000, 7, True],
    "date": ["2025-01-02", "0001-01-01", "9999-12-31", "10000-01-01", "infinity", "2025-02-30"],
    "timestamptz": ["2025-01-02T03:04:05.678901Z", "0001-01-01T00:00:00+14:00", "9999-12-31T23:59:59-12:00"],
    "timestamp_ns": ["2025-01-02T03:04:05.123456789", "1600-01-01T00:00:00", "2262-04-12T00:00:00"],
    "time": ["00:00:00", "24:00:00", "23:59:59.999999"],
    "decimal(38,9)": ["12345678901234567890.123456789", "1e29", "0.0000000001", -1],
    "hugeint": [10**38 - 1, -(10**38) + 1, 2**128, 1.5],
    "uuid": ["12345678-1234-5678-1234-567812345678", "FFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFF", "x"],
    "boolean": [True, "false", 2],
    "ENUM('a', 'b')": ["b", "c", ""],
    "double[]": [[], [0.1, None], ["NaN"], [[1]], 1],
}
"""Values at and beyond the ends of each type. Table `values` has a column of each, and `keys` has some as its key."""
COLUMNS = {f"value {at}": kind for at, kind in enumerate(VALUES)}
KEY_COLUMNS = {name: kind for name, kind in COLUMNS.items() if kind in ("double", "text", "date")}
BRANCHES = ["p", "q", "r"]
BAD_BRANCHES = ["master", "Master", "P", "gone", "a b", "x" * 65, "'; DROP TABLE plans; --", "ä", ">p", "+"]
BAD_TABLES = ["Plans", "_rows--all", "#plans", "gone"]
BAD_ROWS = [
    [],
    [{}],
    [None],
    [[1]],
    {"id": 1},
    [{"id": "x"}],
    [{"id": 2**63}],
    [{"id": 1}, {"id": 1}],
    [{"id": 1, "ID": 2}],
    [{"id": 1, "colour": "red"}],
    [{"id": 1, "#id": 1}],
    [{"id": 1, "amount": 2**31}],
]
BAD_FILTERS = [
    {"colour": "red"},
    {"id": "x"},
    {"id": []},
    {"id": [None, 2**70]},
    {"id": {"from": 3, "to": 1}},
    {"id": {"not": []}, "tag": "z"},
    {"id": {"starts-with": "1"}},
    {"id": {"near": 1}},
    {"id": [*range(3, 3_000)]},
    {"ID": 1},
]
BAD_FILES = [
    ("text/csv", b""),
    ("text/csv", b"id,tag\n"),
    ("text/csv", b"id,tag\n1,x,y\n"),
    ("text/csv", b"id,tag\n1,\xff\n"),
    ("text/csv", b"id,tag\n4,x\n"),
    ("application/json", b"[{"),
    ("application/x-ndjson", b'{"id": 1}\nx\n'),
    ("application/vnd.apache.arrow.stream", b"no Arrow"),
    ("application/vnd.apache.parquet", b"PAR1PAR1"),
    ("image/png", b"x"),
]


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    content: bytes = field(default=b"", repr=False)
    media_type: str = "application/json"
    key: str = ""

    def send(self, http):
        headers = {"Content-Type": self.media_type} | ({"Idempotency-Key": self.key} if self.key else {})
        return http.request(self.method, self.path, content=self.content, headers=headers, timeout=200)


def post(path, body, key=""):
    return Request("POST", path, json.dumps(body).encode(), key=key)


def post_arrow(table, rows):
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, rows.schema) as writer:
        writer.write_table(rows)
    path = f"/database/tables/{table}/rows"
    return Request("POST", path, sink.getvalue().to_pybytes(), "application/vnd.apache.arrow.stream")


def configure_tables(nodes):
    """Return the settings of `configure` with the tables `values` and `keys`. Without nodes, nothing is placed."""
    settings = configure(nodes)
    settings["database"]["max-branches"] = 2
    settings["database"]["tables"]["values"] = {"columns": COLUMNS}
    settings["database"]["tables"]["keys"] = {"columns": KEY_COLUMNS, "key": [*KEY_COLUMNS]}
    for table in ("values", "keys"):
        settings["distribution"]["placement"][table] = {"nodes": [*nodes], "copies": "all"}
    if not nodes:
        del settings["distribution"]
    return settings


class RequestDrawer:
    """Draws requests without regard to the state, so that many are refused for that reason too."""

    def __init__(self, seed):
        self._draw = Random(seed)

    def draw_history(self, count):
        """Return requests of all kinds in turn. A valid write follows each of them."""
        kinds = [
            self._create_branch,
            self._write_values,
            self._delete_branch,
            self._insert_bad_rows,
            self._commit,
            self._fast_forward,
            self._delete_by_bad_filter,
            self._insert_bad_file,
            self._write_elsewhere,
        ]
        requests = [post("/database/branches", {"name": "p", "follow": True})]
        for at in range(count):
            requests += [kinds[at % len(kinds)](), post("/database/tables/plans/rows", [self._draw_row()])]
        return requests

    def _create_branch(self):
        body = {"name": self._draw_branch(0.4), "follow": self._draw.choice([True, False, False, "x"])}
        return post(f"{self._draw_prefix()}/branches", body)

    def _delete_branch(self):
        return Request("DELETE", f"{self._draw_prefix()}/branches/{quote(self._draw_branch(0.7), safe='')}")

    def _fast_forward(self):
        body = self._draw.choice([{}, {}, {"version": -1}, {"version": 0}, {"version": 2**70}])
        return post(f"/database/branches/{quote(self._draw_branch(0.4), safe='')}/fast-forward", body)

    def _write_values(self):
        draw = self._draw
        if draw.random() < 0.3:
            table = "keys"
            row = {name: draw.choice(VALUES[kind][:4]) for name, kind in KEY_COLUMNS.items()}
        else:
            table = "values"
            name = draw.choice([*COLUMNS])
            row = {name: draw.choice(VALUES[COLUMNS[name]])}
        insert = {"table": table, "rows": [row]}
        delete = {"table": table, "where": draw.choice([row, {name: {"not": [None]} for name in row}])}
        if draw.random() < 0.3:
            return post(f"/database/tables/{table}/rows", [row])
        return post("/commit", {"changes": draw.choice([[insert], [insert, delete], [insert, delete, insert] * 4])})

    def _insert_bad_rows(self):
        return post(self._draw_table_path("rows"), self._draw.choice(BAD_ROWS), self._draw.choice(["", "reused"]))

    def _delete_by_bad_filter(self):
        return post(self._draw_table_path("delete"), {"where": self._draw.choice([*BAD_FILTERS, None])})

    def _insert_bad_file(self):
        media_type, content = self._draw.choice(BAD_FILES)
        return Request("POST", self._draw_table_path("rows"), content, media_type)

    def _write_elsewhere(self):
        table = quote(self._draw.choice([*BAD_TABLES, *TABLES, *TABLES]))
        branch = quote(self._draw_branch(0.6), safe="")
        return post(f"{self._draw_prefix()}/tables/{table}/rows?branch={branch}", [self._draw_row()])

    def _commit(self):
        draw = self._draw
        changes = []
        for _ in range(draw.choice([0, 3, 30, 30])):
            change = {"rows": [self._draw_row()]} if draw.random() < 0.7 else {"where": {"id": draw.randrange(9)}}
            changes.append({"table": draw.choice(TABLES), **change})
        if draw.random() < 0.4:
            wrong = draw.choice([{"rows": draw.choice(BAD_ROWS)}, {"where": draw.choice(BAD_FILTERS)}])
            changes.insert(draw.randint(0, len(changes)), {"table": "plans", **wrong})
        return post("/commit", {"changes": changes, "branch": draw.choice(["master", self._draw_branch(0.2)])})

    def _draw_table_path(self, action):
        table = self._draw.choice(TABLES)
        return f"{self._draw_prefix(table)}/tables/{table}/{action}?branch={self._draw.choice(['master', 'p'])}"

    def _draw_prefix(self, cube="plans"):
        return self._draw.choice(["/database", f"/cubes/{cube}"])

    def _draw_branch(self, bad_share):
        if self._draw.random() < bad_share:
            return self._draw.choice([*BAD_BRANCHES, *["master"] * 4])
        return self._draw.choice(BRANCHES)

    def _draw_row(self):
        return {"id": self._draw.randrange(9), "tag": self._draw.choice("xy"), "amount": self._draw.randrange(10**6)}
