"""Programs that speak SQL read a cube of a node: the drivers of JDBC and ODBC, LibreOffice, and Apache Superset."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path

import pytest
from playwright.sync_api import Locator
from python_calamine import CalamineWorkbook

from tests.acceptance.processes import running
from tests.acceptance.superset import INSTALL, PROGRAM, Superset, superset
from tests.acceptance.trouble import free_ports
from tests.chromium import PATH

pytestmark = pytest.mark.acceptance

HERE = Path(__file__).parent
JDBC_DRIVER = Path("/usr/share/java/postgresql.jar")
DEBIAN_PYTHON = Path("/usr/bin/python3")
"""It can import LibreOffice's module `uno`, other installations of Python cannot."""
LIBREOFFICE = (
    Path("/usr/bin/soffice"),
    Path("/usr/lib/libreoffice/program/libpostgresql-sdbclo.so"),
    Path("/usr/lib/libreoffice/program/libdbaxmllo.so"),
    Path("/usr/lib/python3/dist-packages/uno.py"),
)

MODEL = """
database: {tables: {sales: {source: {csv: sales.csv}, columns: {revenue: "decimal(9,2)"}}}}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        description: What customers bought.
        dimensions: {Order: [number], Place: [city], Day: {levels: {month: "month(day)", day: day}}}
        measures:
          revenue: {sum: revenue}
          customers: {count_distinct: customer, description: Different customers.}
"""


@dataclass(frozen=True)
class Sale:
    """A row of the table below the cube."""

    number: int
    city: str
    customer: str
    revenue: Decimal
    day: date


SALES = [
    Sale(
        number,
        ("Wien", "Graz", "Oslo")[number % 3],
        f"customer {number * number % 1009}",
        Decimal(number % 90) + Decimal("0.50"),
        date(2024, 1, 1) + timedelta(days=number * 7 % 366),
    )
    for number in range(2500)
]


def customers(sales: Sequence[Sale]) -> int:
    """Return what the measure of that name is for some sales."""
    return len({sale.customer for sale in sales})


def revenue(sales: Sequence[Sale]) -> Decimal:
    """Return what the measure of that name is for some sales."""
    return sum((sale.revenue for sale in sales), Decimal())


@pytest.fixture(scope="module")
def port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    """The port on which a node serves SQL."""
    folder = tmp_path_factory.mktemp("node")
    lines = [f"{sale.number},{sale.city},{sale.customer},{sale.revenue},{sale.day}\n" for sale in SALES]
    (folder / "sales.csv").write_text("number,city,customer,revenue,day\n" + "".join(lines))
    (folder / "application.yml").write_text(MODEL)
    (port,) = free_ports(1)
    with running(folder, f"--sql-endpoint.port={port}"):
        yield port


@pytest.fixture(scope="module")
def jdbc(port: int) -> dict[str, list[list[str]]]:
    """The rows that the JDBC driver returns, by what was asked."""
    if shutil.which("java") is None or not JDBC_DRIVER.exists():
        pytest.skip("needs the JDBC driver: apt-get install default-jdk-headless libpostgresql-jdbc-java")
    program = [HERE / "jdbc_client.java", f"jdbc:postgresql://127.0.0.1:{port}/cubes?user=ana"]
    rows = defaultdict(list)
    for line in run("java", "-cp", JDBC_DRIVER, *program).splitlines():
        asked, *values = line.split("\t")
        rows[asked].append(values)
    return rows


def run(*command: object) -> str:
    """Run a program to its end, and return what it printed."""
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_jdbc_lists_cubes_as_tables_without_keys(jdbc: dict[str, list[list[str]]]) -> None:
    assert jdbc["tables"] == [["sales", "TABLE", "What customers bought."]]
    assert jdbc["columns"] == [
        ["number", "int8", "0", "null"],
        ["city", "text", "0", "null"],
        ["month", "int8", "0", "null"],
        ["day", "date", "0", "null"],
        ["revenue", "numeric", "2", "null"],
        ["customers", "int8", "0", "Different customers."],
    ]
    assert (jdbc["primary keys"], jdbc["indexes"]) == ([], [])


def test_jdbc_passes_parameters_to_prepared_statements(jdbc: dict[str, list[list[str]]]) -> None:
    for month in range(1, 13):
        expected = []
        for city in ("Oslo", "Wien"):
            found = [s for s in SALES if (s.city, s.day.month) == (city, month) and s.day >= date(2024, 1, 15)]
            latest = max(sale.day for sale in found)
            expected.append([city, str(customers(found)), str(revenue(found)), str(latest)])
        assert jdbc[f"month {month}"] == expected


def test_jdbc_reads_many_rows_in_parts(jdbc: dict[str, list[list[str]]]) -> None:
    assert jdbc["parts"] == [[str(sale.number), str(sale.day)] for sale in SALES]


def test_odbc_lists_cubes_and_reads_them_in_parts(port: int) -> None:
    pyodbc = pytest.importorskip("pyodbc", reason="needs pyodbc: pip install pyodbc")
    if "PostgreSQL Unicode" not in pyodbc.drivers():
        pytest.skip("needs psqlODBC: apt-get install odbc-postgresql unixodbc")
    settings = "UID=ana;UseDeclareFetch=1;Fetch=100"  # it declares a cursor, and fetches 100 rows at a time
    address = f"DRIVER=PostgreSQL Unicode;SERVER=127.0.0.1;PORT={port};DATABASE=cubes;{settings}"
    with pyodbc.connect(address) as connection, connection.cursor() as cursor:
        assert [row.table_name for row in cursor.tables(schema="public")] == ["sales"]
        columns = [(row.column_name, row.type_name) for row in cursor.columns(table="sales")]
        assert columns[-3:] == [("day", "date"), ("revenue", "numeric"), ("customers", "int8")]
        first = date(2024, 3, 1)
        spring = [sale for sale in SALES if sale.city == "Graz" and sale.day >= first]
        cursor.execute(
            "SELECT MEASURE(customers), MEASURE(revenue) FROM sales WHERE city = ? AND day >= ?", "Graz", first
        )
        assert [tuple(row) for row in cursor.fetchall()] == [(customers(spring), revenue(spring))]
        cursor.execute("SELECT number, city, day FROM sales ORDER BY number")
        assert [tuple(row) for row in cursor] == [(sale.number, sale.city, sale.day) for sale in SALES]


def test_a_sheet_of_libreoffice_gets_numbers_and_dates(port: int, tmp_path: Path) -> None:
    if not all(file.exists() for file in LIBREOFFICE):
        pytest.skip("needs LibreOffice: apt-get install libreoffice-{base,calc,sdbc-postgresql} python3-uno")
    first = date(2024, 1, 4)
    query = f"""
        SELECT day, city, MEASURE(customers) AS customers, MEASURE(revenue) AS revenue
        FROM sales WHERE day < '{first}' GROUP BY day, city ORDER BY day, city"""
    with libreoffice(tmp_path) as socket:
        address = f"sdbc:postgresql:host=127.0.0.1 port={port} dbname=cubes user=ana"
        run(DEBIAN_PYTHON, HERE / "spreadsheet_client.py", socket, address, query, tmp_path)
    cells = defaultdict(list)
    for sale in SALES:
        if sale.day < first:
            cells[sale.day, sale.city].append(sale)
    assert CalamineWorkbook.from_path(tmp_path / "sales.xlsx").get_sheet_by_index(
        0, load_merged_cells=False
    ).to_python() == [
        ["day", "city", "customers", "revenue"],
        *([*key, customers(found), float(revenue(found))] for key, found in sorted(cells.items())),
    ]


@contextmanager
def libreoffice(folder: Path) -> Iterator[str]:
    """Run LibreOffice with a profile of its own, and return the name of the pipe on which it accepts commands."""
    pipe = folder.name
    profile = (folder / "profile").as_uri()
    options = ["--headless", "--norestore", f"-env:UserInstallation={profile}", f"--accept=pipe,name={pipe};urp;"]
    with subprocess.Popen(["soffice", *options], stderr=subprocess.DEVNULL, process_group=0) as process:
        try:
            yield pipe
        finally:
            os.killpg(process.pid, signal.SIGTERM)  # `soffice` starts other processes


@pytest.fixture(scope="module")
def cube_in_superset(port: int, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Superset]:
    """The cube as a data set of Superset, which can write no MEASURE where people choose a column and an aggregate."""
    if not PROGRAM.exists():
        pytest.skip(f"needs Apache Superset: {INSTALL}")
    if PATH is None:
        pytest.skip("needs Chromium: apt-get install chromium-headless-shell")
    (web_port,) = free_ports(1)
    address = f"postgresql+psycopg2://ana@127.0.0.1:{port}/cubes?options=-c%20measures%3Dlenient"
    with superset(tmp_path_factory.mktemp("superset"), web_port, address, "sales") as found:
        yield found


def chosen(aggregate: str, column: str) -> dict[str, object]:
    """Return a metric of Superset."""
    return {"expressionType": "SIMPLE", "aggregate": aggregate, "column": {"column_name": column}, "label": column}


def test_superset_shows_a_distinct_count_by_month_and_its_total(cube_in_superset: Superset) -> None:
    """The total is not the sum of the months, because most customers buy in several."""
    rows = cube_in_superset.chart(
        "table",
        groupby=["day"],
        time_grain_sqla="P1M",
        temporal_columns_lookup={"day": True},
        metrics=[chosen("COUNT_DISTINCT", "customers")],
        show_totals=True,
    )
    by_month = {
        f"{date(2024, month, 1):%b %Y}": customers([sale for sale in SALES if sale.day.month == month])
        for month in range(1, 13)
    }
    total = customers(SALES)
    assert total < sum(by_month.values())
    assert shown(rows) == {"day": ["customers"], **{m: [str(n)] for m, n in by_month.items()}, "Summary": [str(total)]}


def test_superset_shows_a_pivot_table_of_some_months(cube_in_superset: Superset) -> None:
    during = {"expressionType": "SIMPLE", "clause": "WHERE", "subject": "day", "operator": "TEMPORAL_RANGE"}
    rows = cube_in_superset.chart(
        "pivot_table_v2",
        groupbyRows=["day"],
        groupbyColumns=["city"],
        time_grain_sqla="P1M",
        temporal_columns_lookup={"day": True},
        metrics=[chosen("SUM", "customers")],
        adhoc_filters=[during | {"comparator": "2024-02-01 : 2024-04-01"}],
    )
    cities = ["Graz", "Oslo", "Wien"]
    expected = {
        name: [str(customers([s for s in SALES if (s.day.month, s.city) == (month, city)])) for city in cities]
        for month, name in ((2, "Feb 2024"), (3, "Mar 2024"))
    }
    assert shown(rows) == {"Metric": ["customers"], "city": cities, "day": [], **expected}


def shown(rows: Locator) -> dict[str, list[str]]:
    """Return the cells of the rows of a table by the first cell of each."""
    cells = (re.split(r"[\t\n]+", text.strip()) for text in rows.all_inner_texts())
    return {first: others for first, *others in cells}
