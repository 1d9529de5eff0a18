"""An application on real processes, which communicate over their own NATS servers."""

from __future__ import annotations

import inspect
import json
import os
import pickle
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any, NoReturn, override

import httpx

from app_framework._internal.files.disk import replace_file
from app_framework._internal.system.processes import is_running
from app_framework.boot import Application
from app_framework.cluster.membership.recovery import replace_store
from app_framework.messaging.server import free_port
from app_framework.testing.application.project_files import ProjectFiles
from app_framework.testing.clusters.cluster import REQUEST_TIMEOUT_S, ApplicationCluster, DiskSnapshot
from app_framework.testing.clusters.node import ApplicationNode, NodeStartError
from app_framework.testing.clusters.settings import ClusterSettings
from app_framework.testing.clusters.status import NodeStatus
from app_framework.testing.nodes.errors import NotOnRealNodesError
from app_framework.testing.nodes.real_process import ProcessEndedError, RealProcess, wait_until

if TYPE_CHECKING:
    from app_framework.testing.clusters.node_rows import NodeRows

_MAIN = "app_framework.testing.clusters.real_node"
STATUS_TIMEOUT_S = 5.0
STATUS_POLL_S = 0.01


class RealCluster(ApplicationCluster):
    """Nodes in processes of their own. Each keeps its port when it restarts, so that clients stay valid."""

    processes: dict[str, RealProcess]

    def __init__(self, settings: ClusterSettings, folder: Path) -> None:
        if settings.overrides:
            raise NotOnRealNodesError("`overrides`, whose objects are in the process of the test")
        self._module, self._variable = _find_variable(settings.app)
        self._settings = settings
        self._folder = folder
        self._files = ProjectFiles(folder / "project.copies")
        self._notes: list[str] = []
        taken: set[int] = set()
        self._ports = {name: _choose_port(taken) for name in settings.names}
        managed = [name for name in settings.names if settings.has(name, "management.server.port")]
        self._management_ports = {name: _choose_port(taken) for name in managed}
        urls = {name: f"http://127.0.0.1:{port}" for name, port in self._ports.items()}
        self._peers = urls | {name: f"http://127.0.0.1:{port}" for name, port in self._management_ports.items()}
        self.processes = {name: RealProcess(folder / name, {}) for name in settings.names}
        self.nodes = {name: ApplicationNode(self, name, url, _create_client(url)) for name, url in urls.items()}

    @override
    def start(self, names: Sequence[str]) -> None:
        for name in names:
            (self._folder / name / "status.json").unlink(missing_ok=True)
            self._write_launch(name)
            self.processes[name].launch([_MAIN, str(self._folder / name)], self._settings.directory)
        try:
            for name in names:
                self.processes[name].wait_until_ready()
        except ProcessEndedError as error:
            raise NodeStartError(error.node, error.log) from None

    @override
    def stop(self, names: Sequence[str]) -> None:
        running = [name for name in names if self.processes[name].alive]
        for name in names:
            self.processes[name].request_stop()
        wait_until(lambda: not any(self.processes[name].alive for name in names))
        for name in running:
            self._await_disk(name)
        for name in names:
            self.processes[name].kill()  # closes its client

    @override
    def snapshot(self, name: str) -> DiskSnapshot:
        if self.processes[name].alive:
            raise NotOnRealNodesError("a snapshot of a running node, whose files change while they are copied")
        copy = Path(tempfile.mkdtemp(prefix="snapshot-", dir=self._folder / name))
        shutil.copytree(self._await_disk(name), copy, symlinks=True, dirs_exist_ok=True)
        return DiskSnapshot(name, copy)

    @override
    def restore(self, snapshot: DiskSnapshot) -> None:
        shutil.rmtree(data := self._await_disk(snapshot.node))
        shutil.copytree(snapshot.folder, data, symlinks=True)

    @override
    def replace_store(self, name: str) -> None:
        replace_store(self._await_disk(name))

    @override
    def wipe(self, name: str) -> None:
        shutil.rmtree(data := self._await_disk(name))
        data.mkdir()

    @override
    def unsettled(self) -> list[str]:
        # A status that was written before the caller's last commit would not show it.
        requests = {name: self._folder / name / "status.request" for name in self.nodes if self.status_of(name)}
        for request in requests.values():
            request.touch()
        until_s = time.monotonic() + STATUS_TIMEOUT_S
        while silent := [name for name, file in requests.items() if file.exists() and self.processes[name].alive]:
            if time.monotonic() > until_s:
                return [f"{name} does not report its status" for name in silent]
            time.sleep(STATUS_POLL_S)
        return super().unsettled()

    @override
    def status_of(self, name: str) -> NodeStatus | None:
        process = self.processes[name]
        file = self._folder / name / "status.json"
        if not process.alive or process.paused or not file.exists():
            return None
        return NodeStatus(**json.loads(file.read_text(encoding="utf-8")))

    @override
    def read_node(self, name: str, branch: str) -> NodeRows:
        if self.processes[name].paused:
            raise NotOnRealNodesError("an oracle while a node is held, because its rows cannot be read")
        (rows_file := self._folder / name / "rows.pickle").unlink(missing_ok=True)
        replace_file(self._folder / name / "rows.request", branch.encode(), is_durable=False)
        wait_until(rows_file.exists)
        rows: NodeRows | str = pickle.loads(rows_file.read_bytes())  # noqa: S301 (written by the test's own process)
        if isinstance(rows, str):
            raise NotOnRealNodesError(f"an oracle of this model, which node {name!r} cannot send: {rows}")
        return rows

    @override
    def is_connected(self) -> bool:
        return not any(process.paused for process in self.processes.values())

    @override
    def context_of(self, name: str) -> NoReturn:
        raise NotOnRealNodesError("access to components")

    @override
    def run_on(self, name: str, work: Any) -> NoReturn:
        if inspect.iscoroutine(work):
            work.close()
        raise NotOnRealNodesError("`run`")

    @override
    def run_together[T](self, functions: Sequence[Callable[[], T]]) -> list[T]:
        with ThreadPoolExecutor(len(functions)) as threads:
            return [future.result() for future in [threads.submit(function) for function in functions]]

    @override
    def note(self, text: str) -> None:
        self._notes.append(text)

    @override
    def report(self) -> str:
        return "\n".join(self._notes)

    @override
    def close(self) -> None:
        for name, node in self.nodes.items():
            node.client.close()
            self.processes[name].kill()
        for name in self.nodes:
            self._await_disk(name)  # the caller may delete the folder next

    def _write_launch(self, name: str) -> None:
        """Tell the next process of a node what to run."""
        settings = self._settings
        folder = self._folder / name
        properties = settings.properties_of(name, folder / "data", self._peers, self._files)
        properties |= {"server.port": self._ports[name], "messaging.type": "nats"}
        if name in self._management_ports:
            properties["management.server.port"] = self._management_ports[name]
        properties |= settings.redirect_nats(name)
        launch = {
            "path": sys.path,
            "module": self._module.__name__,
            "file": self._module.__file__,
            "variable": self._variable,
            "profiles": settings.profiles,
            "environ": settings.environ[name],
            "properties": properties,
        }
        (folder / "launch.json").write_text(json.dumps(launch, default=str), encoding="utf-8", newline="\n")

    def _await_disk(self, name: str) -> Path:
        """Return the data folder of a node that is down. A NATS server can outlive it for a moment, and change it."""
        data = self._folder / name / "data"
        servers = [
            Path(folder, file) for folder, _, files in os.walk(data) for file in files if file.endswith(".ports")
        ]
        wait_until(lambda: not any(map(_is_server_running, servers)))
        return data


def _find_variable(app: Application) -> tuple[ModuleType, str]:
    """Return the module and the variable from which another process can get an application."""
    found = [
        (module, name)
        for module in tuple(sys.modules.values())
        if isinstance(module, ModuleType) and vars(module).get("__file__") and module.__name__ != "__main__"
        for name, value in tuple(vars(module).items())
        if value is app
    ]
    if not found:
        raise NotOnRealNodesError("an application that no module has in a variable, so that they cannot import it")
    # Tests import it, too. The module that defines it is the first one whose import was complete.
    return found[0]


def _choose_port(taken: set[int]) -> int:
    """Return a port that the system gives to no other process while the node starts or is down."""
    taken.add(port := free_port(taken))
    return port


def _is_server_running(ports_file: Path) -> bool:
    """Return whether the NATS server that has written a file still runs. It removes the file unless it is killed."""
    return is_running(int(ports_file.stem.rpartition("_")[2])) and ports_file.exists()


def _create_client(url: str) -> httpx.Client:
    """Return a client that keeps no connections, because they do not survive a restart."""
    limits = httpx.Limits(max_keepalive_connections=0)
    return httpx.Client(base_url=url, timeout=REQUEST_TIMEOUT_S, limits=limits, trust_env=False)
