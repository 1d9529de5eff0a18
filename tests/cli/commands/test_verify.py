"""`af verify` and `af query --prove`, against a node that listens."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import duckdb
import pytest

from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.verify.http import routes
from app_framework.web.autoconfigure import WebAutoConfiguration
from app_framework.web.errors import RequestTimeoutError
from tests.cli.conftest import Af
from tests.olap.http.shop import MODEL, ROWS
from tests.verify.mistakes import MISTAKES

AUTO = [WebAutoConfiguration, OlapAutoConfiguration, DatabaseAutoConfiguration, SecurityAutoConfiguration]


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    folder = tmp_path_factory.mktemp("shop")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    with ContextRunner(AUTO).directory(folder).properties({"server.port": 0}).run() as context:
        yield context.addresses["http"]


def test_equal_results_are_counted(af: Af, url: str) -> None:
    """Without the name of a cube, all cubes are verified."""
    done = af("verify", "--url", url, "--for", "500ms", "--seed", "4", "-o", "json")
    (report,) = json.loads(done.stdout)
    assert (done.exit_code, report["difference"], report["seed"]) == (0, None, 4)
    assert report["answers"] > 0


@pytest.mark.slow
def test_a_difference_ends_with_exit_code_1(af: Af, url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The report has the query as a command, both results and both statements."""
    MISTAKES["a lost null"].put(monkeypatch)
    done = af("verify", "sales", "--url", url, "--for", "60s")
    assert done.exit_code == 1
    for part in ("af query", "the cube", "the rows", "The statement over the rows:"):
        assert part in done.stdout


def test_running_out_of_time_is_not_a_difference(af: Af, url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def run_out(*_: object, **__: object) -> None:
        raise RequestTimeoutError(1)

    monkeypatch.setattr(routes, "verify", run_out)
    done = af("verify", "sales", "--url", url)
    assert (done.exit_code, done.stdout) == (2, "sales: not verified, because the time ran out.\n")


@pytest.mark.slow
def test_a_failure_of_one_cube_is_reported_and_the_others_are_verified(
    af: Af, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    failures = [RuntimeError("broken")]
    verify = routes.verify

    def fail_once(*arguments: Any, **options: Any) -> object:
        if failures:
            raise failures.pop()
        return verify(*arguments, **options, questions_max=1)

    monkeypatch.setattr(routes, "verify", fail_once)
    monkeypatch.setattr("app_framework.cli.commands.verify._cubes", lambda _: ["sales", "sales"])
    done = af("verify", "--url", url, "-o", "json")
    failed, verified = json.loads(done.stdout)
    assert (done.exit_code, failed["answers"], verified["answers"] > 0) == (2, 0, True)
    assert "not verified, because the node failed with status 500" in failed["text"]
    assert "request_id=" in failed["text"]


@pytest.mark.slow
def test_a_verification_may_take_longer_than_other_requests(af: Af, tmp_path: Path) -> None:
    (tmp_path / "sales.csv").write_text(ROWS)
    (tmp_path / "application.yml").write_text(MODEL)
    properties = {"server.port": 0, "server.request-timeout": "3s"}
    with ContextRunner(AUTO).directory(tmp_path).properties(properties).run() as context:
        done = af("verify", "sales", "--url", context.addresses["http"], "--for", "4s")
    assert done.exit_code == 0, done.output


def test_a_wrong_time_is_refused(af: Af, url: str) -> None:
    done = af("verify", "--url", url, "--for", "soon")
    assert done.exit_code == 2
    assert "'soon' is not a time such as 60s or 5m." in done.stderr


@pytest.mark.slow
def test_a_number_is_proved_by_two_files(af: Af, url: str) -> None:
    """DuckDB runs the statement in their folder."""
    asked = ["query", "sales", "--url", url, "--by", "city", "--measure", "amount", "--prove"]
    done = af(*asked, "--at", "city=Rome")
    assert done.exit_code == 0, done.stderr
    assert done.stdout == Path("proof/number.sql").read_text()
    with contextlib.chdir("proof"), duckdb.connect() as stock:
        assert stock.execute(done.stdout).fetchall() == [(5,)]
    assert "Name one in `coordinates`" in af(*asked).stderr
    assert "--at names the cell of a proof." in af(*asked[:-1], "--at", "city=Rome").stderr
