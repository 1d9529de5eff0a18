"""Generated histories of a web process and a worker on PostgreSQL, whose operator follows all advice.

Deployments, rollbacks and hotfixes, each with its migration, are mixed with SIGTERM, SIGKILL and a switchover. Every
command that a log or another command advises is sent to some process, at once and again when it is out of date.
"""

import json
import random
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path

import httpx
import pytest

from tests.outbox.shop import query, wait_until
from tests.sql.replication import ReplicatedPostgres, run_replicated_postgres

pytestmark = pytest.mark.acceptance

AF = Path(sys.executable).with_name("af")
WAIT_S = 300
ADVICE = re.compile(r"\baf (messages(?: (?:retire|discard|retry) \w+(?: --type \w+)?)?|migrate)")
BOOKED = "effects e JOIN causes c ON c.id = cause WHERE listener = 'books'"
SETTINGS = {
    "server": {"port": 0},
    "messaging": {"drain-timeout": "1s"},
    "app": {"lifecycle": {"timeout-per-phase": "2s", "start-timeout": "5m"}},
    "management": {"endpoints.web.exposure.include": "*"},
}
MIGRATION = """from alembic import op
revision, down_revision = {0!r}, {1!r}
def upgrade(): op.execute("ALTER TABLE effects ADD COLUMN {0} int")
"""


@dataclass(frozen=True)
class Release:
    migrations: tuple[str, ...] = ("m0",)
    listener: str = "books"
    formerly: str | None = None
    has_refunds: bool = False


@dataclass
class Node:
    process: subprocess.Popen[bytes]
    url: str


class Deployment:
    """The processes, and the operator who changes them."""

    def __init__(self, folder: Path, servers: ReplicatedPostgres, stack: ExitStack, seed: int) -> None:
        self.folder, self.servers, self.stack, self.random = folder, servers, stack, random.Random(seed)
        self.release = self.previous = Release()
        self.parents: dict[str, str | None] = {}
        self.nodes: dict[str, Node] = {}
        self.followed: list[str] = []
        self.acknowledged: list[int] = []

    def deploy(self) -> None:
        """Add or remove a type, and perhaps rename the listener."""
        release = replace(self.release, has_refunds=not self.release.has_refunds)
        if self.random.random() < 0.5:
            release = replace(release, listener=f"books{len(self.parents)}", formerly=release.listener)
        self.build(release)

    def hotfix(self) -> None:
        self.build(self.release)

    def roll_back(self) -> None:
        self.roll_out(self.previous)

    def terminate(self) -> None:
        self.restart(subprocess.Popen.terminate)

    def kill(self) -> None:
        self.restart(subprocess.Popen.kill)

    def switch_over(self) -> None:
        self.servers.switch_over()

    def build(self, base: Release) -> None:
        """Roll out a release with one more migration."""
        name = f"m{len(self.parents)}"
        self.parents[name] = base.migrations[-1] if self.parents else None
        release = replace(base, migrations=(*base.migrations, name))
        (folder := self.folder / name).joinpath("migrations").mkdir(parents=True)
        shutil.copy(Path(__file__).with_name("released_shop.py"), folder / "main.py")
        (folder / "release.json").write_text(json.dumps(asdict(release)))
        (folder / "application.yml").write_text(json.dumps({**SETTINGS, "sql": {"url": self.servers.address}}))
        wanted = set(release.migrations)
        while wanted:
            for each in wanted:
                (folder / f"migrations/{each}.py").write_text(MIGRATION.format(each, self.parents[each]))
            done = self.af("migrate", folder)
            advised = re.search(r"Copy the files? of (.*?) from", " ".join(done.stdout.split()))
            assert advised or not done.returncode, done.stdout
            wanted = {each for each in self.parents if advised and not (folder / f"migrations/{each}.py").exists()}
            assert wanted or not advised, done.stdout
        self.query(f"SELECT {name} FROM effects LIMIT 0")
        self.roll_out(release)

    def roll_out(self, release: Release) -> None:
        self.previous, self.release = self.release, release
        for role in self.random.sample(["web", "worker"], 2):
            old, self.nodes[role] = self.nodes.get(role), self.start(role)
            if old is not None:
                self.random.choice([old.process.terminate, old.process.kill])()
                old.process.wait(WAIT_S)
            self.follow_advice()

    def restart(self, end: Callable[[subprocess.Popen[bytes]], None]) -> None:
        role = self.random.choice(["web", "worker", "worker"])
        end(self.nodes[role].process)
        self.nodes[role].process.wait(WAIT_S)
        self.follow_advice(again=True)
        self.nodes[role] = self.start(role)

    def start(self, role: str) -> Node:
        ready_file = self.folder / f"{len([*self.folder.glob('*.log')])}-{role}.json"
        command = [
            AF,
            "run",
            "main:app",
            "--ready-file",
            ready_file,
            *(["--profile", role] if role == "worker" else []),
        ]
        with ready_file.with_suffix(".log").open("w") as log:
            process = self.stack.enter_context(subprocess.Popen(command, cwd=self.home, stdout=log, stderr=log))
        self.stack.callback(process.kill)
        wait_until(lambda: ready_file.exists() or process.poll() is not None, WAIT_S)
        assert ready_file.exists(), ready_file.with_suffix(".log").read_text()
        return Node(process, json.loads(ready_file.read_text())["http"])

    def follow_advice(self, *, again: bool = False) -> None:
        """Run the commands that are new in the logs, or all. Whatever they advise themselves runs the next time."""
        found = [each for log in sorted(self.folder.glob("*.log")) for each in ADVICE.findall(log.read_text())]
        for command in sorted({each for each in found if again or found.count(each) > self.followed.count(each)}):
            self.send(command)
        self.followed = found

    def send(self, command: str) -> None:
        urls = [f"--url {each.url}" for each in self.nodes.values() if each.process.poll() is None]
        receiver = self.random.choice([*urls, "--app main:app"]) if command.startswith("messages") else ""
        done = self.af(f"{command} {receiver}", self.home)
        assert not done.returncode or "still has the listener" in done.stdout, done.stdout
        with (self.folder / "commands.log").open("a") as log:
            log.write(done.stdout)

    def af(self, command: str, folder: Path) -> subprocess.CompletedProcess[str]:
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        done = subprocess.run([AF, *command.split()], cwd=folder, timeout=WAIT_S, check=False, **output)
        sys.stdout.write(f"{folder.name}$ af {command}\n{done.stdout}")
        return done

    def query(self, statement: str) -> list:
        return query(self.servers.primary.address, statement)

    @property
    def home(self) -> Path:
        return self.folder / self.release.migrations[-1]

    @contextmanager
    def place_orders(self) -> Iterator[None]:
        stopping, choices = threading.Event(), random.Random(0)

        def place() -> None:
            with httpx.Client(timeout=30) as client:
                while not stopping.wait(0.4):
                    url = f"{self.nodes['web'].url}/orders/{choices.randrange(6)}"
                    with suppress(httpx.HTTPError):
                        answer = client.post(url, params={"is_refund": choices.random() < 0.3})
                        self.acknowledged.append(answer.raise_for_status().json())

        (thread := threading.Thread(target=place)).start()
        try:
            yield
        finally:
            stopping.set()
            thread.join()

    def wait_for_service(self) -> None:
        """Follow advice until a new order of each customer is booked, except the one with a dead letter."""
        newest = self.query("SELECT coalesce(max(id), 0) FROM causes")[0]
        booked = f"SELECT DISTINCT customer FROM {BOOKED} AND cause > {newest}"
        wait_until(lambda: self.follow_advice() or len(self.query(booked)) == 5, WAIT_S, pause_s=1)
        assert [each.process.poll() for each in self.nodes.values()] == [None, None]


def generate_steps(choices: random.Random) -> list[str]:
    steps = ["deploy", "roll_back", "hotfix"]
    for each in ("terminate", "kill", "switch_over", choices.choice(["deploy", "roll_back", "hotfix", "switch_over"])):
        steps.insert(choices.randint(1, len(steps)), each)
    return steps


@pytest.mark.parametrize("seed", [1, 2])
def test_a_history_loses_doubles_and_reorders_no_effect(tmp_path: Path, seed: int) -> None:
    with run_replicated_postgres() as servers, ExitStack() as stack:
        shop = Deployment(tmp_path, servers, stack, seed)
        shop.query("CREATE TABLE causes (id serial, customer int, is_refund bool)")
        shop.query("CREATE TABLE effects (id serial, listener text, cause int)")
        shop.build(Release(migrations=()))
        shop.query("UPDATE af_schedules SET running_on = 'a lost machine'")  # each worker inherits this run
        with shop.place_orders():
            for step in generate_steps(shop.random):
                sys.stdout.write(f"== {step}\n")
                getattr(shop, step)()
                shop.wait_for_service()
            if not shop.release.has_refunds:
                shop.deploy()
            shop.follow_advice(again=True)
        (tmp_path / "repaired").touch()
        shop.send(f"messages retry {shop.release.listener}")
        wait_until(
            lambda: not shop.query("SELECT 1 FROM af_deliveries UNION SELECT 1 FROM af_delayed"), WAIT_S, pause_s=1
        )
        wait_until((tmp_path / "closed").exists)

        causes = shop.query("SELECT id FROM causes ORDER BY 1")
        assert set(causes) >= set(shop.acknowledged)
        assert shop.query("SELECT cause FROM effects WHERE listener = 'reminders' ORDER BY 1") == causes
        booked = f"SELECT cause FROM {BOOKED}"
        orders = shop.query("SELECT id FROM causes WHERE NOT is_refund ORDER BY customer, id")
        assert shop.query(f"{booked} AND NOT is_refund ORDER BY customer, e.id") == orders
        assert shop.query(f"{booked} ORDER BY 1") == causes  # refunds that were set aside arrive late
        assert any("retire" in each for each in shop.followed)
        sys.stdout.write(f"{2 * len(causes)} effects\n")
