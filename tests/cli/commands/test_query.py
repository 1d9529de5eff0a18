"""`af query`, against a node that listens."""

from __future__ import annotations

import io
import json
from collections.abc import Iterator
from pathlib import Path

import httpx
import pyarrow as pa
import pytest

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner, GoldenFiles
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.cli.conftest import Af
from tests.olap.http import prices as decimals
from tests.olap.http.shop import MODEL, ROWS

AUTO = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration, SecurityAutoConfiguration]


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of a small cube."""
    folder = tmp_path_factory.mktemp("shop")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    return folder


@pytest.fixture(scope="module")
def url(shop: Path) -> Iterator[str]:
    with ContextRunner(AUTO).directory(shop).properties({"server.port": 0}).run() as context:
        yield context.addresses["http"]


@pytest.fixture(autouse=True)
def _no_node(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    for name in ("AF_URL", "AF_USER", "AF_PASSWORD", "AF_TOKEN"):
        monkeypatch.delenv(name, raising=False)


def test_a_person_sees_a_table(af: Af, url: str, golden: GoldenFiles) -> None:
    """Of every kind of query that the options can write."""
    asked = [
        ["--by", "city,day", "--measure", "lines,price", "--totals", "all"],
        ["--by", "city", "--measure", "amount", "--order", "amount:desc", "--limit", "2"],
        ["--by", "city,day", "--measure", "amount", "--order", "amount:desc", "--top", "1", "--per", "city"],
        ["--measure", "lines", "--where", "city=Oslo", "--where", "city="],
        ["--measure", "lines", "--where", "city!=Oslo", "--where", "day>=2013-01-01", "--where", "day<=2013-01-01"],
        [
            "--by",
            "city",
            "--measure",
            "lines",
            "--where",
            "day>2012-12-31",
            "--any",
            "city=Oslo",
            "--any",
            "city=,day<2014-01-01",
        ],
        ["--by", "city", "--measure", "amount", "--having", "amount>=5", "--having", "price<2.25", "--totals", "grand"],
        ["--by", "city", "--measure", "amount", "--where", "day=2013-01-02", "--all-members", "city"],
        ["--by", "at", "--measure", "lines", "--time-zone", "Europe/Vienna", "--limit", "1"],
        ["--by", "city", "--measure", "amount,part", "--define", "part={share: amount}", "--having", "part>0.2"],
    ]
    told = []
    for options in asked:
        done = af("query", "sales", *options, "--url", url)
        assert (done.exit_code, done.stderr) == (0, "")
        told.append(f"$ af query sales {' '.join(options)}\n{done.stdout}")
    golden("query.txt", "\n".join(told))


def test_a_program_gets_what_the_node_sends(af: Af, url: str) -> None:
    """CSV, JSON with every digit, and Arrow."""
    question = ["query", "sales", "--by", "city", "--measure", "price", "--limit", "1", "--url", url]
    assert af(*question, "-o", "csv").stdout_bytes == b"city,price,grouping\r\nOslo,1.50,0\r\n"
    document = json.loads(af(*question, "-o", "json").stdout, parse_float=str)
    assert document["rows"] == [["Oslo", "1.50"]]
    stream = af(*question, "-o", "arrow").stdout_bytes
    assert pa.ipc.open_stream(io.BytesIO(stream)).read_all().column("city").to_pylist() == ["Oslo"]


@pytest.mark.parametrize("form", ["arrow", "xlsx"])
def test_bytes_are_not_poured_on_a_terminal(af: Af, url: str, monkeypatch: pytest.MonkeyPatch, form: str) -> None:
    question = ["query", "sales", "--measure", "lines", "-o", form, "--url", url]
    assert len(af(*question).stdout_bytes) > 100
    monkeypatch.setattr("app_framework.cli.commands.query._at_terminal", lambda: True)
    done = af(*question)
    assert (done.exit_code, "cannot be written to a terminal" in done.stderr) == (1, True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("wrong", "told"),
    [
        (
            ["sales", "--by", "cty", "--measure", "line"],
            "measures[0]: cube 'sales' has no measure 'line'. Did you mean",
        ),
        (["sale", "--measure", "lines"], "There is no cube 'sale'. Did you mean: sales?"),
        (["sale", "--measure", "lines", "--where", "a=b"], "There is no cube 'sale'. Did you mean: sales?"),
        (["sales", "--measure", "lines", "--where", "cty=Oslo"], "has no level 'cty'. Did you mean: city?"),
        (["sales", "--measure", "lines", "--where", "city"], "--where 'city' is not a filter."),
        (["sales", "--measure", "x", "--define", "x=share"], "--define 'x=share' is not a measure."),
        (["sales", "--measure", "lines", "--having", "lines"], "--having 'lines' is not a filter."),
        (["sales", "--measure", "lines", "--where", "day=x"], "'x' is not a member of a level of type date."),
        (
            ["sales", "--measure", "lines", "--where", "day=2013-01-01", "--where", "day>=2013-01-01"],
            "cannot be combined",
        ),
        (["sales", "--measure", "lines", "--branch", "dearer"], "no branch 'dearer'"),
        (["sales", "--measure", "lines", "--order", "lines:down"], "'down' is not a direction."),
        (["sales", "--measure", "lines", "--by", "city", "--top", "1"], "--top and --per must be used together."),
        (["sales", "--measure", "lines", "--top", "1", "--per", "city"], "is not among the `levels` of the query"),
    ],
)
def test_errors_are_reported_in_words(af: Af, url: str, wrong: list[str], told: str) -> None:
    """The problem's own, with what was meant; exit code 1 and nothing on standard output."""
    done = af("query", *wrong, "--url", url)
    assert (done.exit_code, done.stdout) == (1, "")
    assert told in " ".join(done.stderr.split())
    assert "Traceback" not in done.stderr


def test_a_query_without_measures_lists_them(af: Af, url: str) -> None:
    done = af("query", "sales", "--by", "city", "--url", url)
    assert (done.exit_code, done.stdout) == (1, "")
    assert "Cube 'sales' has lines, amount, price, weight." in done.stderr
    assert "af query sales --measure lines" in done.stderr


def test_the_cubes_of_a_node_are_listed(af: Af, url: str, golden: GoldenFiles) -> None:
    """All of them, or what one has; as tables, or as the node describes them."""
    told = []
    for name in ([], ["sales"]):
        done = af("cubes", *name, "--url", url)
        assert done.exit_code == 0
        told.append(f"$ {' '.join(['af cubes', *name])}\n{done.stdout}\n{done.stderr}")
        document = json.loads(af("cubes", *name, "-o", "json", "--url", url).stdout)
        assert document == httpx.get("/".join([url, "cubes", *name])).json()
    golden("cubes.txt", "\n".join(told))
    unknown = af("cubes", "sale", "--url", url)
    assert (unknown.exit_code, "Did you mean: sales?" in unknown.stderr, "af cubes" in unknown.stderr) == (
        1,
        True,
        True,
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "completed"),
    [
        ("af cubes ", ["sales"]),
        ("af query s", ["sales"]),
        ("af query x", []),
        ("af query sales --measure ", ["lines", "amount", "price", "weight"]),
        ("af query sales --measure lines,pr", ["lines,price"]),
        ("af query sales --measure price --by ", ["city", "day", "at"]),
        ("af query sales --by city,", ["city,day", "city,at"]),
        ("af query sales --where c", ["city="]),
        ("af query sales --order p", ["price"]),
        ("af query unknown --by ", []),
    ],
)
def test_a_shell_completes_what_the_node_has(af: Af, url: str, line: str, completed: list[str]) -> None:
    words = {"COMP_WORDS": line, "COMP_CWORD": str(line.count(" ")), "_AF_COMPLETE": "bash_complete", "AF_URL": url}
    done = af(env=words)
    assert [each.removeprefix("plain,") for each in done.stdout.split()] == completed


def test_completion_neither_fails_nor_asks_for_a_password(af: Af, url: str) -> None:
    words = {"COMP_WORDS": "af cubes ", "COMP_CWORD": "2", "_AF_COMPLETE": "bash_complete"}
    for more in ({"AF_URL": "http://127.0.0.1:1"}, {"AF_URL": url, "AF_USER": "ana"}):
        done = af(env=words | more)
        assert (done.exit_code, done.output.strip()) == (0, "")


def test_a_table_fits_the_terminal(af: Af, url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Columns without room follow below. A file gets one table with every digit."""
    question = ["query", "sales", "--by", "city,day", "--measure", "lines,amount,price,weight", "--limit", "1"]
    assert af(*question, "--url", url).stdout.splitlines()[0] == "city  day         lines  amount  price  weight"
    monkeypatch.setattr("app_framework.client.text.terminal_width", lambda: 36)
    assert af(*question, "--url", url).stdout.splitlines() == [
        "city  day         lines  amount",
        "Oslo  2013-01-01      1       3",
        "",
        "city  day         price  weight",
        "Oslo  2013-01-01   1.50     0.5",
    ]


def test_where_no_node_responds_the_exit_code_is_3(af: Af) -> None:
    done = af("query", "sales", "--measure", "lines", "--url", "http://127.0.0.1:1")
    assert (done.exit_code, "nothing is listening there" in done.stderr) == (3, True)


@pytest.mark.slow
def test_who_asks_is_said_as_in_other_commands(af: Af, shop: Path) -> None:
    """By a token of the environment; without, the node refuses and the action says what helps."""
    secured = {
        "server.port": 0,
        "security.tokens.ci.token": "t0ken-t0ken-t0ken-t0ken",
        "security.tokens.ci.roles": ["reader"],
    }
    with (
        ContextRunner(AUTO)
        .directory(shop)
        .properties({**secured, "app.data-dir": str(shop / "secured")})
        .run() as context
    ):
        question = ["query", "sales", "--measure", "lines", "--url", context.addresses["http"]]
        refused = af(*question)
        assert (refused.exit_code, "AF_TOKEN" in refused.stderr) == (1, True)
        assert af(*question, env={"AF_TOKEN": "t0ken-t0ken-t0ken-t0ken"}).stdout.split() == ["lines", "3"]


@pytest.mark.slow
def test_decimals_are_compared_as_they_are_written(af: Af) -> None:
    """Also those that a double would change."""
    with ContextRunner(AUTO).yaml(decimals.MODEL).properties({"server.port": 0}).run() as context:
        decimals.post(context, "/database/tables/sales/rows", f"[{', '.join(decimals.ROWS)}]")
        for where, lines in ((f"fine={decimals.FINE[1]}", "1"), (f"large>={decimals.LARGE[1]}", "2")):
            url = context.addresses["http"]
            done = af("query", "shop", "--measure", "lines", "--where", where, "-o", "csv", "--url", url)
            assert done.stdout.splitlines()[1:] == [f"{lines},0"], done.stderr


def test_without_a_url_the_node_of_the_folder_is_asked(af: Af, folder: Path, url: str) -> None:
    (folder / "application.yml").write_text(f"server: {{port: '${{PORT:{httpx.URL(url).port}}}'}}\nown: {{a: 1}}\n")
    assert af("query", "sales", "--measure", "lines").exit_code == 0
    (folder / "application.yml").write_text("server: {port: 0}\n")
    assert "server.port is 0 (application.yml:1" in af("query", "sales", "--measure", "lines").stderr
    assert af("query", "sales", "--measure", "lines", env={"AF_URL": url}).exit_code == 0
