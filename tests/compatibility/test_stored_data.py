"""Nodes open the data folders that a release wrote, whole, and answer what was known of them."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import json
import os
import shutil
import sqlite3
import subprocess
import tarfile
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import httpx
import pytest
from click.testing import CliRunner

from app_framework.cli.program import program
from app_framework.cluster.membership.releases import OLDEST_PEER
from tests.acceptance.cluster import until
from tests.acceptance.processes import AF, clean_environ
from tests.compatibility.releases import list_releases
from tests.examples import sample

WITH_EVERYTHING = list_releases(last="0.8.0")
"""The releases whose folders have everything that they store. Later ones have only what they store newly."""
WITH_INVENTORY = list_releases("0.6.0", "0.8.0")
"""These also remember the former types of columns."""
WITH_LOGS = list_releases("0.7.0", "0.8.0")
"""These also store the logs of written tables and the models of opened data."""
WITH_RENAMES = list_releases("0.8.0", "0.8.0")
"""These also store renames, digests of loaded files, and one log with all scenarios."""
WITH_FORMER_NAMES = list_releases("0.9.0", "0.9.0")
"""These store former names, the file of each row, keys by user, accepted warnings, and the records for approvals."""
WITH_TOKENS = list_releases("0.10.0", "0.10.0")
"""These store tokens of branches and viewers, markers of settlements, rounds of subscriptions and ids of warnings."""
WITH_HOLDS = list_releases("0.11.0")
"""These store dashboards as objects, cursors with a start, unpadded copies, and the hold of a backup that died."""
WITHOUT_VIEWS = WITH_HOLDS + WITH_TOKENS
"""The releases whose opened files have corrections, but no saved views."""

OUTDATED_FILES = {"0.6.0": ("frozen", "visits"), "0.7.0": ("frozen", "visits"), "0.8.0": ("frozen",)}
"""The files with other rows than their tables, which the release did not load again by default."""
UNREAD_MONTH = "old/orders-00.csv"
"""An opened file that was a warning which nobody accepted. It is a question now, and the upgrade step answers it."""
UNSTAMPED_SESSION = ".Cv4T4VCbIo1bcK3tE5RD-6ojlQZQPYyDE4dNPYXQSBg"
"""The signature of the open session of 0.2. Its upgrade step is to log in again."""
REMOVED_ROUTES = ("/studio/cubes/shop/queries",)
"""The paths of recorded requests that read no stored data, and that no node serves any more."""
EXPIRED_KEYS = ("sent-twice", "deleted-twice")
"""The idempotency keys that releases before 0.9 have stored. The upgrade step lets them expire, so none is retried."""

NODES = ("node-a", "node-b", "node-c")
LONG_TIMEOUTS = (
    "--app.lifecycle.start-timeout=5m",
    "--cluster.timings.heartbeat=2s",
    "--cluster.timings.suspect=15s",
    "--cluster.timings.inactive=20s",
    "--cluster.timings.lease=30s",
    "--cluster.timings.command=20s",
    "--distribution.limits.heartbeat=2s",
    "--distribution.limits.suspect=15s",
    "--nats.start-timeout=2m",
    "--nats.connect-timeout=1m",
)
"""On a busy machine, a node that is loading a snapshot must not be taken for dead."""
START_DEADLINE_S = 300.0
"""Three nodes start at once, and other suites may run beside them."""
TOKEN = "token-of-the-released-test-cluster"
"""The token of the stored clusters that have users. The others do not look at it."""
ADMIN = {"Authorization": f"Bearer {TOKEN}"}


@pytest.fixture(params=sample(1, WITH_EVERYTHING), ids=lambda path: path.name)
def release(request: pytest.FixtureRequest) -> Iterator[Path]:
    """A release; stored nodes keep their ports, so of several suites on a machine one at a time has them."""
    with (Path(tempfile.gettempdir()) / "app-framework-stored-data.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield request.param


@pytest.mark.slow
def test_the_folder_of_one_node_opens(release: Path, tmp_path: Path) -> None:
    """Everything that the release stored is there: rows, branches, versions, documents, entries, backups, members."""
    folder = unpacked(release / "one.tar.xz", tmp_path)
    with started({"one": folder}, "run") as urls:
        if (folder / "incoming").exists():
            feed_again(folder)
        assert wrong_answers(folder, urls) == []
        assert members(urls["one"]) == {"one"}
        if (folder / "backups").exists():
            restore_backup(folder, urls["one"])
        if (folder / "backups" / "sql-db-own").exists():
            check_tasks(folder, urls["one"])
            check_incremental_backup(folder, urls["one"])
            restore_files(folder)
            check_copy_follows_source(folder, urls["one"])


@pytest.mark.processes
@pytest.mark.parametrize("release", sample(1, WITH_INVENTORY), indirect=True, ids=lambda path: path.name)
@pytest.mark.parametrize("lost", ["one.duckdb", "own.db"])
def test_the_inventory_keeps_a_node_from_beginning_empty(release: Path, tmp_path: Path, lost: str) -> None:
    folder = unpacked(release / "one.tar.xz", tmp_path)
    (folder / lost).unlink()
    done = run_af(folder, "run")
    assert (done.returncode, lost in done.stderr, (folder / lost).exists()) == (1, True, False), done.stderr


@pytest.mark.processes
@pytest.mark.parametrize("release", sample(1, WITH_INVENTORY), indirect=True, ids=lambda path: path.name)
def test_a_column_returns_to_the_type_from_which_it_was_widened(release: Path, tmp_path: Path) -> None:
    folder = unpacked(release / "one.tar.xz", tmp_path)
    edit_configuration(folder, {"amount: int}": "amount: smallint}"})
    with started({"one": folder}, "run") as urls:
        assert is_answered(expect_totals("counts", 2, 11), urls["one"]), log(folder)


@pytest.mark.processes
@pytest.mark.parametrize("release", WITH_RENAMES, indirect=True, ids=lambda path: path.name)
def test_rows_that_a_release_kept_beside_a_changed_file_are_not_replaced(release: Path, tmp_path: Path) -> None:
    folder = unpacked(release / "one.tar.xz", tmp_path)
    edit_configuration(folder, {"frozen.csv, reload: never": "frozen.csv"})
    done = run_af(folder, "run")
    assert (done.returncode, "`reload: never`" in " ".join(done.stderr.split())) == (1, True), done.stderr


@pytest.mark.processes
@pytest.mark.parametrize("release", WITH_RENAMES, indirect=True, ids=lambda path: path.name)
def test_renamed_tables_keep_their_rows_and_can_get_their_names_back(release: Path, tmp_path: Path) -> None:
    """The last start of the release has died after a rename, so the first start here has to undo that."""
    folder = unpacked(release / "one.tar.xz", tmp_path) / "edits"
    # The stored digests must recognise the same rows in another order. A reload would drop the written rows.
    write_amounts(folder / "stock.csv", [(3, 30), (2, 20), (1, 10)], newline="\r\n")
    write_amounts(folder / "large.csv", [(number, 1) for number in reversed(range(170_000))])
    with started({"": folder}, "run") as urls:
        assert wrong_answers(folder, urls) == []

        # Monday's file was fed under the table's former name, so only Tuesday's adds a row.
        for name, amounts in {"monday.csv": [(1, 10), (2, 20)], "tuesday.csv": [(3, 1)]}.items():
            write_amounts(folder / name, amounts)
            (folder / name).rename(folder / "incoming" / name)
        until(lambda: not any(folder.glob("incoming/*.csv")), "the feed has seen both files", lambda: log(folder))
        assert is_answered(expect_totals("arrivals", 3, 31), urls[""]), log(folder)

    write_amounts(folder / "stock.csv", [(1, 10), (2, 20), (3, 31)])
    former_names = {
        "budget: {renamed-from: plan": "plan: {renamed-from: budget",
        "net: {type: int, renamed-from: amount}": "amount: {type: int, renamed-from: net}",
        "zip: text": "zip: int",
        "base: budget": "base: plan",
        "sum: net": "sum: amount",
    }
    edit_configuration(folder, former_names)
    with started({"": folder}, "run", "--database.discard=stock") as urls:
        assert is_answered(expect_totals("budget", 2, 1070, branch="frozen"), urls[""]), log(folder)
        assert is_answered(expect_totals("stock", 3, 61), urls[""]), log(folder)


@pytest.mark.acceptance
def test_the_folders_of_three_nodes_open(release: Path, tmp_path: Path) -> None:
    """The members find each other, and cubes over all of them answer."""
    folder = unpacked(release / "three.tar.xz", tmp_path)
    folders = {name: folder / name for name in NODES}
    audited = {file: file.read_bytes() for file in folder.glob("node-*/state/audit/*")}
    with start_cluster(folders) as urls:
        assert wrong_answers(folder, urls) == []
        for file, lines in audited.items():
            assert any(lines in each.read_bytes() for each in file.parent.iterdir())
        assert [members(url) for url in urls.values()] == [set(folders)] * 3
        if release in WITH_LOGS:
            check_logs_continue(urls)
        if release in WITH_RENAMES:
            check_return_to_backup(folder, urls, "../backups")


@pytest.mark.acceptance
@pytest.mark.parametrize("release", WITH_LOGS, indirect=True, ids=lambda path: path.name)
def test_new_nodes_get_written_rows_from_the_backup_of_their_logs(release: Path, tmp_path: Path) -> None:
    stored = unpacked(release / "three.tar.xz", tmp_path)
    shutil.rmtree(stored / "backups" / "nodes" / "node-c")  # now only the logs have its rows
    folders = copy_configurations(stored, tmp_path)
    with start_cluster(folders, "--restore-from", str(stored / "backups")) as urls:
        if release in WITH_RENAMES:
            assert wrong_answers(stored, urls) == []
            check_logs_continue(urls)
            check_return_to_backup(stored, urls, "../backups")
        else:
            for case in read_cases(stored):
                if case.get("log"):
                    wait_for_response(case, urls[case["node"]])
            check_logs_continue(urls)


with_opened_files = pytest.mark.parametrize(
    "release", sample(3, WITHOUT_VIEWS + WITH_FORMER_NAMES + WITH_LOGS), indirect=True, ids=lambda path: path.name
)


@pytest.mark.processes
@with_opened_files
def test_a_saved_application_has_its_model_and_its_views(release: Path, tmp_path: Path) -> None:
    folder = unpacked(release / "one.tar.xz", tmp_path) / "opened"
    if (folder / "data" / UNREAD_MONTH).exists():
        edit_configuration(folder / "saved", {"\nopened:\n": f"\nopened:\n  skipped-files: [../data/{UNREAD_MONTH}]\n"})
    with started({"one": folder / "saved"}, "run", "--server.port=0") as urls:
        assert [case for case in read_cases(folder) if not is_answered(case, urls["one"])] == []


@pytest.mark.processes
@with_opened_files
def test_opening_the_same_files_finds_their_views_and_corrections(release, tmp_path, monkeypatch) -> None:
    folder = unpacked(release / "one.tar.xz", tmp_path) / "opened"
    corrections = folder / "model-of-af-open.json"
    files = ["data"] if corrections.exists() else ["orders.csv", "products.csv"]
    digest = hashlib.sha256(repr([str((folder / name).resolve()) for name in files]).encode()).hexdigest()
    views = tmp_path / "state" / "app-framework" / "views" / f"{digest[:32]}.json"
    views.parent.mkdir(parents=True)
    if release not in WITHOUT_VIEWS:
        shutil.copy(folder / "views-of-af-open.json", views)
    if corrections.exists():
        shutil.copy(corrections, views.with_suffix(".model.json"))
    (folder / "application.yml").touch()
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    answer = ["--skip", UNREAD_MONTH] if (folder / "data" / UNREAD_MONTH).exists() else []
    with started({"": folder}, "open", *files, *answer, "--no-browser", "--port", "0") as urls:
        if release not in WITHOUT_VIEWS:
            names = [view["name"] for view in httpx.get(f"{urls['']}/studio/views/file").json()]
            assert names == ["Dateien" if release in WITH_FORMER_NAMES else "Umsätze"]
        if corrections.exists():
            assert wrong_answers(folder, urls) == []


with_former_names = pytest.mark.parametrize("release", WITH_FORMER_NAMES, indirect=True, ids=lambda path: path.name)


@pytest.mark.processes
@with_former_names
def test_keys_of_users_scenarios_and_the_files_of_rows_are_known(release: Path, tmp_path: Path) -> None:
    folder = unpacked(release / "one.tar.xz", tmp_path) / "edits"
    with started({"": folder}, "run", "main:app") as urls:
        assert wrong_answers(folder, urls) == []


@pytest.mark.processes
@with_former_names
@pytest.mark.parametrize(
    ("rollback", "advice", "is_restored"),
    sample(
        1,
        [
            ({"    budget: {": "    plan: {", "base: budget": "base: plan"}, "renamed-from: budget", True),
            ({"    budget: {": "    plan: {", "base: budget": "base: plan"}, "renamed-from: budget", False),
            ({"net: bigint": "amount: bigint", "sum: net": "sum: amount"}, "renamed-from: net", False),
        ],
    ),
)
def test_a_configuration_from_before_a_rename_is_refused(release, tmp_path, rollback, advice, is_restored) -> None:
    folder = unpacked(release / "one.tar.xz", tmp_path) / "edits"
    if is_restored:
        shutil.rmtree(folder / "state")
        (folder / "edits.duckdb").unlink()
        restored = run_af(folder, "restore", "backups", "--node", "edits", "--into", "edits.duckdb")
        assert restored.returncode == 0, restored.stderr
    edit_configuration(folder, rollback)
    done = run_af(folder, "run", "main:app")
    assert (done.returncode, advice in " ".join(done.stderr.split())) == (1, True), done.stderr


@pytest.mark.processes
@with_former_names
def test_a_column_gets_the_name_in_its_file_back_and_a_renamed_file_is_loaded(release: Path, tmp_path: Path) -> None:
    folder = unpacked(release / "one.tar.xz", tmp_path) / "edits"
    stock = next(line for line in configuration(folder).splitlines() if "base: stock" in line)
    edit_configuration(
        folder, {", columns: {pieces: {renamed-from: amount}}": "", stock: stock.replace("pieces", "amount")}
    )
    (folder / "sales" / "2025" / "january.csv").rename(folder / "sales" / "2025" / "february.csv")
    with started({"": folder}, "run", "main:app", "--database.discard=sales") as urls:
        assert is_answered(expect_totals("stock", 4, 970), urls[""]), log(folder)
        query = {"measures": ["total"], "levels": ["file"]}
        by_file = httpx.post(f"{urls['']}/cubes/sales/query", json=query, headers=ADMIN, timeout=30).json()
        assert by_file["rows"] == [["2024/january.csv", 30], ["2025/february.csv", 100]]


@pytest.mark.acceptance
@with_former_names
@pytest.mark.parametrize("origin", ["archived", "restored"])
def test_three_nodes_decide_approvals_and_know_keys_and_receipts(release: Path, tmp_path: Path, origin: str) -> None:
    """The restored nodes have only the backup of the log, and other rows in one source than the archived ones."""
    stored = unpacked(release / "three.tar.xz", tmp_path)
    folders = {name: stored / name for name in NODES}
    options: list[str] = []
    if origin == "restored":
        options = ["--restore-from", str(stored / "backups")]
        folders = copy_configurations(stored, tmp_path)
        for folder in folders.values():
            write_amounts(folder / "fees.csv", [(1, 7)])
    with start_cluster(folders, *options) as urls:
        assert wrong_answers(stored, urls, origin) == []
        check_return_to_backup(stored, urls, "../earlier-backups", "--database", "slots")


with_tokens = pytest.mark.parametrize("release", WITH_TOKENS, indirect=True, ids=lambda path: path.name)
with_tokens_or_holds = pytest.mark.parametrize(
    "release", WITH_HOLDS + WITH_TOKENS, indirect=True, ids=lambda path: path.name
)


@pytest.mark.processes
@pytest.mark.parametrize("release", WITH_HOLDS, indirect=True, ids=lambda path: path.name)
def test_the_named_application_its_dashboard_and_its_cursors_are_known(release: Path, tmp_path: Path) -> None:
    folder = unpacked(release / "one.tar.xz", tmp_path) / "edits"
    with started({"": folder}, "run", "--server.port=0") as urls:
        assert wrong_answers(folder, urls) == []


def test_the_previous_release_is_recorded() -> None:
    assert any(release.name.startswith(f"{OLDEST_PEER}.") for release in list_releases()[:2])


@pytest.mark.processes
@with_tokens
def test_tokens_markers_rounds_and_the_ids_of_events_are_known(release: Path, tmp_path: Path) -> None:
    folder = unpacked(release / "one.tar.xz", tmp_path) / "edits"
    with started({"": folder}, "run", "events:app", "--server.port=0") as urls:
        assert wrong_answers(folder, urls) == []


@pytest.mark.processes
@with_tokens
def test_a_former_name_from_a_list_is_refused_after_its_setting_was_removed(release: Path, tmp_path: Path) -> None:
    folder = unpacked(release / "one.tar.xz", tmp_path) / "edits"
    edit_configuration(folder, {"net: bigint": "amount: bigint", "sum: net": "sum: amount"})
    done = run_af(folder, "run", "events:app", "--server.port=0")
    assert (done.returncode, "renamed-from: net" in " ".join(done.stderr.split())) == (1, True), done.stderr


@pytest.mark.processes
@with_tokens_or_holds
def test_followed_tables_have_their_rows_while_their_source_is_away(release: Path, tmp_path: Path) -> None:
    folder = unpacked(release / "one.tar.xz", tmp_path) / "followed"
    with started({"": folder}, "run", "--server.port=0") as urls:
        assert wrong_answers(folder, urls) == []


@pytest.mark.acceptance
@with_tokens_or_holds
@pytest.mark.parametrize("origin", ["archived", "restored"])
def test_three_nodes_accept_their_tokens_and_go_on_after_a_hold(release: Path, tmp_path: Path, origin: str) -> None:
    """The restored nodes have only the backup of the log and of the documents."""
    stored = unpacked(release / "three.tar.xz", tmp_path)
    folders = {name: stored / name for name in NODES}
    options: list[str] = []
    if origin == "restored":
        options = ["--restore-from", str(stored / "backups")]
        folders = copy_configurations(stored, tmp_path)
    with start_cluster(folders, *options) as urls:
        assert wrong_answers(stored, urls, origin) == []


def copy_configurations(stored: Path, folder: Path) -> dict[str, Path]:
    """Return the folders of new nodes, which have the files of the stored ones but none of their data."""
    folders = {name: folder / name for name in NODES}
    for name, copy in folders.items():
        shutil.copytree(stored / name, copy, ignore=shutil.ignore_patterns("state", "*.duckdb*"))
    return folders


def unpacked(archive: Path, folder: Path) -> Path:
    """Unpack a data folder, follow the upgrade guide in its settings, and return it."""
    with tarfile.open(archive) as files:
        files.extractall(folder)
    for settings in folder.rglob("application.yml"):
        text = settings.read_text(encoding="utf-8")
        for name in OUTDATED_FILES.get(archive.parent.name, ()):
            text = text.replace(f"{{csv: {name}.csv}}", f"{{csv: {name}.csv, reload: never}}")
        settings.write_text(text, encoding="utf-8")
    return folder / archive.name.partition(".")[0]


def start_cluster(folders: Mapping[str, Path], *options: str) -> contextlib.AbstractContextManager[dict[str, str]]:
    """Run the nodes of a stored cluster, with their application if they have one; return their URLs."""
    application = ["main:app"] if (folders["node-a"] / "main.py").exists() else []
    return started(folders, "node", "start", *application, *options, *LONG_TIMEOUTS)


@contextlib.contextmanager
def started(folders: Mapping[str, Path], *command: str) -> Iterator[dict[str, str]]:
    """Run a node in each folder, all at once; return their URLs."""
    nodes: dict[str, subprocess.Popen[bytes]] = {}
    try:
        for name, folder in folders.items():
            (folder / "ready.json").unlink(missing_ok=True)
            with (folder / "node.log").open("wb") as output:
                nodes[name] = subprocess.Popen(
                    [AF, *command, "--ready-file", "ready.json"],
                    cwd=folder,
                    env=environ_with_sql(folder),
                    stdout=output,
                    stderr=output,
                )
        urls = {}
        for name, folder in folders.items():
            urls[name] = ready_url(folder, nodes[name])
        yield urls
    finally:
        for node in nodes.values():
            node.terminate()
        for node in nodes.values():
            node.wait(60)


def environ_with_sql(folder: Path) -> dict[str, str]:
    """Return an environment in which the starter `sql` is installed, too."""
    starter = folder / "starters" / "app_framework_starter_sql-0.2.0.dist-info"
    starter.mkdir(parents=True, exist_ok=True)
    (starter / "METADATA").write_text("Metadata-Version: 2.1\nName: app-framework-starter-sql\nVersion: 0.2.0\n")
    (starter / "entry_points.txt").write_text(
        "[app_framework.auto_configuration]\nsql = app_framework.sql.autoconfigure:SqlAutoConfiguration\n"
    )
    paths = filter(None, [os.environ.get("PYTHONPATH"), str(starter.parent)])
    return clean_environ(PYTHONPATH=os.pathsep.join(paths)) if "\nsql:" in configuration(folder) else clean_environ()


def configuration(folder: Path) -> str:
    """Return the configuration of a stored node."""
    return (folder / "application.yml").read_text(encoding="utf-8")


def edit_configuration(folder: Path, replacements: Mapping[str, str]) -> None:
    """Replace texts in the configuration of a stored node. Each must occur once."""
    text = configuration(folder)
    for old, new in replacements.items():
        assert text.count(old) == 1, old
        text = text.replace(old, new)
    (folder / "application.yml").write_text(text, encoding="utf-8")


def write_amounts(file: Path, amounts: Iterable[tuple[int, int]], newline: str = "\n") -> None:
    """Write ids and their amounts as a CSV file, with the regions that the release's files had."""
    lines = [f"{number},r{number % 2},{amount}\n" for number, amount in amounts]
    file.write_text("id,region,amount\n" + "".join(lines), encoding="utf-8", newline=newline)


def ready_url(folder: Path, node: subprocess.Popen[bytes]) -> str:
    """Wait until a node is ready and return its URL."""
    file = folder / "ready.json"
    until(
        lambda: file.exists() or node.poll() is not None,
        f"{folder.name} is ready",
        lambda: log(folder),
        START_DEADLINE_S,
    )
    assert file.exists(), f"{folder.name} ended:\n{log(folder)}"
    return str(json.loads(file.read_text())["http"])


def log(folder: Path) -> str:
    """Return the last words of a node."""
    return (folder / "node.log").read_text()[-3000:]


def feed_again(folder: Path) -> None:
    """Feed a file that was fed before. It is recognised, and brings no rows."""
    done = min((folder / "incoming" / "done").glob("*.csv"))
    done.rename(folder / "incoming" / done.name)
    until(done.exists, "the feed has seen its file again", lambda: log(folder))


def restore_backup(folder: Path, url: str) -> None:
    """Read the backup back, and restore a database from it."""
    for command in (["backup", "check", "backups"], ["restore", "backups", "--database", "Spade", "--as", "Again"]):
        online = ["--url", url] if command[0] == "restore" else []
        with contextlib.chdir(folder):
            done = CliRunner().invoke(program, [*command, *online])
        assert done.exit_code == 0, done.output
    account = {"method": "GET", "path": "/databases/Again/docs/accounts/3", "status": 200, "answer": {"Owner": "Ada"}}
    assert is_answered(account, url), log(folder)


def check_tasks(folder: Path, url: str) -> None:
    """Check that the task of a restored database is paused, and that the one of its original goes on."""
    tasks = httpx.get(f"{url}/databases/Again/tasks", timeout=30).json()
    assert ["paused" in each["reason"] for each in tasks if each["name"] == "offsite"] == [True]
    httpx.put(f"{url}/databases/Spade/docs/accounts/new", json={"Owner": "Grace"}, timeout=30).raise_for_status()
    copy = {
        "method": "GET",
        "path": "/databases/Offsite/docs/accounts/new",
        "status": 200,
        "answer": {"Owner": "Grace"},
    }
    until(lambda: is_answered(copy, url), "the task has copied the document", lambda: log(folder))


def check_incremental_backup(folder: Path, url: str) -> None:
    """Check that the restored database has the increment and compare-exchange values, and restore a keyed table."""
    with contextlib.chdir(folder):
        done = CliRunner().invoke(program, ["restore", "backups", "--database", "prices", "--as", "old", "--url", url])
    assert done.exit_code == 0, done.output
    contents = {
        "/databases/Again/docs/late/1": {"In": "the incremental backup"},
        "/databases/Again/compare-exchange/names/bob": {"value": "users/2"},
        "/tables/old/entries/tea": {"value": {"price": 3.25}},
    }
    for path, content in contents.items():
        assert is_answered({"method": "GET", "path": path, "status": 200, "answer": content}, url), path


def check_copy_follows_source(folder: Path, url: str) -> None:
    """Delete a row in the source of a table, and wait until the stored copy has lost it too."""
    with contextlib.closing(sqlite3.connect(folder / "shop.db")) as database:
        database.execute("DELETE FROM orders WHERE id = 2")
        database.commit()
    wait_for_response(expect_totals("orders", 2, 23.5), url)


def restore_files(folder: Path) -> None:
    """Restore the analytic database and an SQLite one. No migration has run twice in either copy of the latter."""
    for target in (["--into", "one-again.duckdb"], ["--database", "own", "--into", "own-again.db"]):
        done = run_af(folder, "restore", "backups", "--node", "one", *target)
        assert (done.returncode, (folder / target[-1]).exists()) == (0, True), done.stderr
    for file in ("own.db", "own-again.db"):
        with contextlib.closing(sqlite3.connect(folder / file)) as database:
            rows = database.execute("SELECT name FROM t0001 UNION ALL SELECT name FROM t0002").fetchall()
        assert rows == [("written by 0001",), ("written by 0002",)]


def check_logs_continue(urls: Mapping[str, str]) -> None:
    """Send the same write to two nodes, and find its row once on all of them."""
    write = {
        "method": "POST",
        "path": "/cubes/tallies/tables/tallies/rows",
        "body": [{"id": 9, "region": "ost", "amount": 1}],
        "headers": {"Idempotency-Key": "new"},
        "status": 200,
    }
    assert is_answered(write, urls["node-c"])
    assert is_answered(write, urls["node-a"])
    for url in urls.values():
        wait_for_response(expect_totals("tallies", 4, 26), url)


def check_return_to_backup(folder: Path, urls: Mapping[str, str], *backup: str) -> None:
    """Replace the logged tables of a running cluster with the backup, and find the rows that it has."""
    done = run_af(folder / "node-a", "restore", *backup, "--replace", "--url", urls["node-a"], "--token", TOKEN)
    assert done.returncode == 0, done.stdout + done.stderr
    cases = [case for case in read_cases(folder) if case.get("replaced")]
    assert cases
    for case in cases:
        wait_for_response(case, urls[case["node"]])


def run_af(folder: Path, *words: str) -> subprocess.CompletedProcess[str]:
    """Run a command in the folder of a node."""
    environ = environ_with_sql(folder)
    return subprocess.run(
        [AF, *words], cwd=folder, env=environ, capture_output=True, text=True, check=False, timeout=START_DEADLINE_S
    )


def wrong_answers(folder: Path, urls: Mapping[str, str], origin: str = "archived") -> list[Any]:
    """Send the requests in `requests.txt`, whose right responses are known, and return those with other responses."""
    cases = [case for case in read_cases(folder) if not case.get("replaced") and case.get("only", origin) == origin]
    has_one_log = (folder / "backups" / "tables" / "_rows--all").exists()
    wrong = []
    for case in cases:
        # A node may be behind a log or a listener, but a change that is marked `once` must be right at once.
        if (has_one_log or case.get("log") or case.get("later")) and not case.get("once"):
            wait_for_response(case, urls[case["node"]])
        elif not is_answered(case, urls[case["node"]]):
            wrong.append(case)
    return wrong


def read_cases(folder: Path) -> list[dict[str, Any]]:
    """Return the requests in `requests.txt` with their right responses."""
    cases = [json.loads(line) for line in (folder / "requests.txt").read_text(encoding="utf-8").splitlines()]
    assert cases
    cases = [case for case in cases if case.get("headers", {}).get("Idempotency-Key") not in EXPIRED_KEYS]
    for case in cases:
        if case.get("headers", {}).get("Cookie", "").endswith(UNSTAMPED_SESSION):
            case.update(status=401, answer={})
        if "lost" in case.get("has", ()) and case["path"].endswith("/query"):  # by default, such a result is refused
            case["body"]["unavailable"] = "partial"
    return [case for case in cases if case.get("path") not in REMOVED_ROUTES]


def expect_totals(cube: str, count: int, total: float, branch: str = "master") -> dict[str, Any]:
    """Return a query for the number of a cube's rows and their sum, with its right response."""
    return {
        "method": "POST",
        "path": f"/cubes/{cube}/query",
        "body": {"measures": ["n", "total"], "branch": branch},
        "status": 200,
        "answer": {"rows": [[count, total]]},
    }


def wait_for_response(case: Mapping[str, Any], url: str) -> None:
    """Retry a request until its response is right. A node may respond before it has caught up with a log."""
    until(lambda: is_answered(case, url), f"{url} has caught up", lambda: str(case))


def is_answered(case: Mapping[str, Any], url: str) -> bool:
    """Send a request, and return whether the response has the expected content. Wait for restarting nodes."""
    found: dict[str, httpx.Response] = {}

    headers = {"Content-Type": "application/json", **case.get("headers", {})}
    # A retry with an Idempotency-Key must have the bytes of the first request, and httpx would write others.
    body = None if case.get("body") is None else json.dumps(case["body"])

    def answered() -> bool:
        found["last"] = httpx.request(
            case["method"],
            f"{url}{case['path']}",
            content=body,
            headers=headers if "Cookie" in headers else ADMIN | headers,
            timeout=30,
        )
        return found["last"].status_code != httpx.codes.SERVICE_UNAVAILABLE

    until(answered, f"{case['path']} answers", lambda: found["last"].text, START_DEADLINE_S)
    response = found["last"]
    if "hex" in case:
        return (response.status_code, response.content.hex()) == (case["status"], case["hex"])
    name, count = case.get("count", ("", 0))
    # Some of the known texts have the spaces that Python's `json` writes.
    texts = (response.text, json.dumps(response.json(), ensure_ascii=False))
    return (
        response.status_code == case["status"]
        and contains(response.json(), case.get("answer", {}))
        and all(any(known in text for text in texts) for known in case.get("has", ()))
        and not any(known in text for text in texts for known in case.get("lacks", ()))
        and all(text in str(response.json()[field]) for field, text in case.get("has_in", {}).items())
        and not any(text in str(response.json()[field]) for field, text in case.get("lacks_in", {}).items())
        and (not name or len(response.json()[name]) == count)
    )


def contains(answer: Any, known: Any) -> bool:
    """Return whether a response has the known content. Its objects may have further fields."""
    if isinstance(known, dict):
        return isinstance(answer, dict) and all(key in answer and contains(answer[key], known[key]) for key in known)
    if isinstance(known, list):
        return isinstance(answer, list) and len(answer) == len(known) and all(map(contains, answer, known))
    return bool(answer == known)


def members(url: str) -> set[str]:
    """Return the members of a node's cluster."""
    return {node["_id"] for node in httpx.get(f"{url}/api/cluster", headers=ADMIN, timeout=30).json()["nodes"]}
