"""The program behind `make demo`: three nodes of the sample application that answer as one cluster.

    python -m sample_app.demo --server.port=0

Each node has the flights of one airport, and each answers queries about all three. Ctrl+C and SIGTERM end the nodes and
then the demo. The nodes log only warnings and errors, unless you pass --logging.level.root=INFO.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import signal
import socket
import sys
import tempfile
import time
import urllib.request
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from types import FrameType
from typing import Any

from app_framework._internal.system.processes import ChildProcess
from app_framework._internal.system.signals import STOP_SIGNALS

AF = Path(sys.executable).with_name("af")
VIEWS = Path(__file__).with_name("views.json")
TARGET = "sample_app.main:app"
AIRPORTS = ("EWR", "JFK", "LGA")
KEPT_IN = Path(".app") / "demo"
PORT = 8080
PORT_OPTION = "--server.port="
LOOK_AGAIN_S = 0.2
ANSWER_S = 30.0
JOIN_S = 120.0
STOPPED_CODES = {128 + number for number in STOP_SIGNALS}
"""The exit codes of a node that was stopped by a signal during its start, or by a second signal."""
FLIGHTS = {"measures": ["flights"]}
FLIGHT = '{"day": "2014-01-01", "origin": "JFK", "dest": "LAX", "carrier": "AA", "dep_time": 915, "dep_delay": 25}'
NOTES = {
    "notes/101": {"origin": "EWR", "tailnum": "N14228", "minutes": 40, "text": "De-icing"},
    "notes/102": {"origin": "EWR", "tailnum": "N39463", "minutes": 15, "text": "Late crew"},
    "notes/103": {"origin": "JFK", "tailnum": "N619AA", "minutes": 55, "text": "Tyre changed"},
    "notes/104": {"origin": "JFK", "tailnum": "N804JB", "minutes": 10, "text": "Gate changed"},
    "notes/105": {"origin": "LGA", "tailnum": "N668DN", "minutes": 20, "text": "Baggage unloaded"},
}
GATE_EVENTS = {"EWR-C71": 12, "EWR-C90": 7, "JFK-B20": 9, "JFK-B31": 14, "LGA-D4": 6}
"""Like the notes, these are invented."""
BY_YEAR = "nyc --by year,origin --measure flights,avg_dep_delay"


@dataclass(slots=True)
class DemoNode:
    """One of the three nodes.

    Args:
        airport: the airport whose flights the node has.
        port: the port of the node.
        folder: the data folder of the node.
        peer: the node to join; None for the node that creates the cluster.
        arguments: further arguments for `af node start`.
    """

    airport: str
    port: int
    folder: Path
    peer: DemoNode | None = None
    arguments: Sequence[str] = ()
    process: ChildProcess | None = field(default=None, repr=False)

    @property
    def name(self) -> str:
        """The name of the node in the cluster."""
        return self.airport.lower()

    @property
    def url(self) -> str:
        """The URL of the node."""
        return f"http://127.0.0.1:{self.port}"

    @property
    def command(self) -> tuple[str, ...]:
        """The command that starts the node, also after its death. It needs the environment variable AIRPORT."""
        peer = () if self.peer is None else ("--peer", f"127.0.0.1:{self.peer.port}")
        named = ("--name", self.name, "--port", str(self.port), "--data-dir", str(self.folder))
        views = f"--studio.views-file={self.folder.parent / VIEWS.name}"
        options = (*named, *peer, views, *self.arguments)
        return ("af", "node", "start", TARGET, "--profile", "three-nodes", *options)

    def start(self) -> None:
        """Start the node. Only the demo receives a Ctrl+C, and passes it on once."""
        command = [str(AF), *self.command[1:], "--ready-file", str(self.ready_file)]
        environment = {"APP_LOGGING_LEVEL_ROOT": "WARNING", **os.environ, "AIRPORT": self.airport}
        self.process = ChildProcess(command, env=environment)

    @property
    def ready_file(self) -> Path:
        """The file that the node writes when it is ready."""
        return self.folder / "ready.json"

    @property
    def ended(self) -> bool:
        """True if the node was started and has ended."""
        return self.process is not None and self.process.poll() is not None


class Demo:
    """The three nodes of the demo, in an empty folder."""

    def __init__(self, ports: Sequence[int], folder: Path, arguments: Sequence[str]) -> None:
        self.folder = folder
        self.is_stopping = False
        places = [(airport, port, folder / airport.lower()) for airport, port in zip(AIRPORTS, ports, strict=True)]
        founder = DemoNode(*places[0], arguments=arguments)
        self.nodes = (founder, *(DemoNode(*place, founder, arguments) for place in places[1:]))

    def run(self) -> int:
        """Run until the user stops the demo.

        Return the exit code of a node that failed, or 0, also for a stopped or killed node.
        """
        print("Starting three nodes and loading their flights ...", flush=True)
        self.folder.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(VIEWS, self.folder / VIEWS.name)  # saving a view must not change the sample
        with ExitStack() as stack:
            stack.callback(self.stop)
            for node in self.nodes:
                node.folder.mkdir(parents=True)
                node.start()
            self.pass_signals_on()
            if self.wait_until_one():
                failure = add_examples(self.nodes[0].url)
                if failure and not self.is_stopping:
                    print(f"Some examples of notes and events at gates are missing: {failure}", file=sys.stderr)
            if not self.is_stopping:
                print(signpost(self.nodes), flush=True)
            codes = [node.process.wait() for node in self.nodes if node.process is not None]
            return max([0, *(code for code in codes if code not in STOPPED_CODES)])

    def stop(self) -> None:
        """Let the nodes stop, unless they already do. A second signal would end them before they have cleaned up."""
        if not self.is_stopping:
            self.signal_nodes()

    def signal_nodes(self) -> None:
        """Send every node the signal to stop."""
        self.is_stopping = True
        for node in self.nodes:
            if node.process is not None and not node.ended:
                node.process.request_stop()

    def pass_signals_on(self) -> None:
        """Pass signals that end the demo on to the nodes. After a second Ctrl+C they stop at once."""

        def pass_on(_number: int, _frame: FrameType | None) -> None:
            self.signal_nodes()

        for number in (*STOP_SIGNALS, getattr(signal, "SIGHUP", signal.SIGTERM)):
            signal.signal(number, pass_on)

    def wait_until_one(self) -> bool:
        """Wait until every node answers for all airports, and the cluster survives the death of one node.

        The result is False after Ctrl+C, or if a node ends before that. It has then printed the reason, and the other
        nodes are stopped.
        """
        for node in self.nodes:
            while not node.ready_file.exists():
                if self._is_ending():
                    return False
                time.sleep(LOOK_AGAIN_S)
            print(f"  {node.name} is ready", flush=True)
        print("Waiting until the cluster can survive the loss of a node ...", flush=True)
        until_s = time.monotonic() + JOIN_S
        silent = list(self.nodes)
        while silent or not survives_one_death(self.nodes[0].url):
            silent = [node for node in silent if not answers(node.url)]
            if self._is_ending():
                return False
            if time.monotonic() > until_s:
                break  # the nodes show the reason at /studio and /actuator/health
            time.sleep(LOOK_AGAIN_S)
        return not self.is_stopping

    def _is_ending(self) -> bool:
        if any(node.ended for node in self.nodes):
            self.stop()
        return self.is_stopping


def main(arguments: Sequence[str]) -> int:
    """Run the demo until the user stops it."""
    port = next(
        (int(argument.removeprefix(PORT_OPTION)) for argument in arguments if argument.startswith(PORT_OPTION)), PORT
    )
    others = [argument for argument in arguments if not argument.startswith(PORT_OPTION)]
    try:
        ports = free_ports([port and port + i for i in range(len(AIRPORTS))])
    except OSError as error:
        print(f"The demo needs the ports {port} to {port + 2}: {os.strerror(error.errno or 0)}.", file=sys.stderr)
        print(f"End what uses them, or: make demo ARGS={PORT_OPTION}0", file=sys.stderr)
        return 1
    if port == 0:
        # After a second Ctrl+C, a NATS server may outlive its node for a moment, and write further files.
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
            return Demo(ports, Path(folder), others).run()
    shutil.rmtree(KEPT_IN, ignore_errors=True)
    return Demo(ports, KEPT_IN, others).run()


def free_ports(wanted: Sequence[int]) -> list[int]:
    """Return the wanted ports, with any free one instead of 0. The nodes need each other's ports before they start."""
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", port))) for port in wanted]
        return [int(listener.getsockname()[1]) for listener in sockets]


def send(method: str, url: str, body: object) -> Any:
    """Send a JSON document to a node, and return that of its response."""
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(url, json.dumps(body).encode(), headers, method=method)  # noqa: S310
    with urllib.request.urlopen(request, timeout=ANSWER_S) as response:  # noqa: S310
        return json.load(response)


def add_examples(url: str) -> OSError | None:
    """Write a few notes and events at gates, so that their cubes have something to show. Return a failure."""
    try:
        for id_, note in NOTES.items():
            send("PUT", f"{url}/databases/ops/docs/{id_}", note)
        for gate, events in GATE_EVENTS.items():
            send("PUT", f"{url}/tables/gates/entries/{gate}", {"value": events})
    except OSError as error:
        return error
    return None


def answers(url: str) -> bool:
    """Return whether a node answers for all airports."""
    try:
        return len(send("POST", f"{url}/cubes/nyc/query", FLIGHTS)["versions"]) == len(AIRPORTS)
    except OSError:
        return False


def survives_one_death(url: str) -> bool:
    """Return whether the cluster survives the loss of one node, which the printed `kill -9` causes."""
    try:
        with urllib.request.urlopen(f"{url}/api/cluster", timeout=ANSWER_S) as response:  # noqa: S310
            return bool(json.load(response)["tolerates"])
    except OSError:
        return False


def signpost(nodes: Sequence[DemoNode]) -> str:
    """Return the address of the Studio and things to try. The last line repeats it, for small terminals."""
    first = nodes[0]
    victim = nodes[1]
    pid = victim.process.pid if victim.process is not None else "PID"
    af = shlex.quote(str(AF.relative_to(Path.cwd()) if AF.parent.parent.is_relative_to(Path.cwd()) else AF))
    listed = "\n".join(
        f"  {node.name}         {node.url}/cubes/flights   the flights out of {node.airport}" for node in nodes
    )
    return f"""
Open the Studio: {first.url}/studio

NYC Ops is running on three nodes, each with the flights out of one airport. Press Ctrl+C to stop.

{listed}

1. Report a flight out of JFK to the node ewr, and ask the node lga for the totals:

  curl -w '\\n' {first.url}/ops/flights -H 'content-type: application/json' \\
    -d '{FLIGHT}'
  {af} query {BY_YEAR} --url {nodes[2].url}

2. Kill the node jfk, see that the totals are refused instead of wrong, and start it again:

  kill -9 {pid}
  {af} query {BY_YEAR} --url {first.url}
  AIRPORT={victim.airport} {af} {shlex.join(victim.command[1:])}

3. See what was wired and why, and explore the flights:

  Application {first.url}/studio/application
  Studio      {first.url}/studio"""


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
