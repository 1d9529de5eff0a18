"""The files of `config/kubernetes`, with the image of a new project. Only the kubelet is imitated."""

from __future__ import annotations

import itertools
import json
import re
import secrets
import shutil
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.acceptance.cluster import until
from tests.acceptance.deployment.control_plane import SECRETS, VERSIONS, Namespace, running_control_plane
from tests.acceptance.deployment.images import Builder
from tests.acceptance.deployment.networks import NEEDS_NAMESPACES
from tests.acceptance.deployment.pods import Pod, Pods, running_pods
from tests.acceptance.deployment.programs import ROOT
from tests.acceptance.trouble import fill

pytestmark = [pytest.mark.acceptance, NEEDS_NAMESPACES]
MODEL = """
documents:
  databases: {shop: {replication-factor: 3}}
tables:
  stock: {copies: 2}
database:
  tables:
    shipments: {source: {documents: shop/Orders}, columns: {city: text, pieces: bigint}}
schemas:
  Shop: {base: shipments, cubes: {shipped: {dimensions: {City: [city]}, measures: {pieces: {sum: pieces}}}}}
"""
"""What the tests add to the new project. It is in its folder `config`, which no volume may hide."""
LOGIN = "Basic " + b64encode(f"admin:{SECRETS['ADMIN_PASSWORD']}".encode()).decode()
STEP_S = 150.0
"""The time limit for each step of a test, such as the restart of one pod."""
WAITING_S = 5.0
"""The time for which a node waits for the owner of a key, as the page about keyed tables says."""
REPEATED_S = 30.0
"""The time for which a client retries a request."""
SPREAD_S = 3.0
"""Documents reach the other nodes within milliseconds, or later if the machine is busy."""
CUBE = "/cubes/shipped/query"
TOTAL = {"measures": ["pieces"]}


@pytest.fixture(scope="module")
def pods(builder: Builder, new_project: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pods]:
    folder = tmp_path_factory.mktemp("pods")
    project = shutil.copytree(new_project, folder / "shop")
    (project / "config").mkdir()
    (project / "config" / "application.yml").write_text(MODEL)
    image = builder.build(project)
    with ExitStack() as stack:
        with running_control_plane(VERSIONS[-1], tmp_path_factory.mktemp("kubernetes")) as plane:
            applied = Namespace(plane, folder / "files")
            applied.kubectl("apply", "-k", ".")
            found = stack.enter_context(running_pods(folder, applied, image))
        yield found


def call(pod: Pod, method: str, path: str, body: object = None) -> tuple[int, bytes]:
    """Send a request over a new connection, and return the status and the content of the response."""
    connection = HTTPConnection(pod.address, 8080, timeout=20)
    try:
        # A node retries a write with this header if the owner of its key changes meanwhile.
        headers = {"Authorization": LOGIN, "Idempotency-Key": path, "Content-Type": "application/json"}
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        answer = connection.getresponse()
        return answer.status, answer.read()
    finally:
        connection.close()


class Clients:
    """Clients of the service for ready pods: each request may reach another pod.

    Attributes:
        step: the present step of the test.
        lost: the requests without a right response.
        repeated: the attempts that had to be retried, with the step, the pod, the time, and the response.
        written: the acknowledged documents and entries, with their values.
    """

    def __init__(self, pods: Pods) -> None:
        self.pods = pods
        self.step = "before"
        self.lost: list[str] = []
        self.repeated: list[tuple[str, Pod, float, str]] = []
        self.written: dict[str, int] = {}
        self.is_over = False

    def work(self, name: str) -> None:
        """Write and read until the test is over."""
        documents: list[tuple[float, str]] = []
        for number in itertools.count():
            if self.is_over:
                return
            entry, document = f"/tables/stock/entries/{name}-{number}", f"/databases/shop/docs/orders/{name}-{number}"
            if self._succeeds(number, "PUT", entry, {"value": number}):
                self.written[entry] = number
                self._succeeds(number + 1, "GET", entry)  # every node returns the last acknowledged write
            if self._succeeds(number, "PUT", document, {"city": name, "pieces": number}):
                self.written[document] = number
                documents.append((time.monotonic(), document))
            if old := [path for written_s, path in documents[-100:] if written_s < time.monotonic() - SPREAD_S]:
                self._succeeds(number + 2, "GET", old[-1])
            self._succeeds(number, "POST", CUBE, TOTAL)
            time.sleep(0.2)

    def _succeeds(self, number: int, method: str, path: str, body: object = None) -> bool:
        """Send a request, and retry it as the page about upgrades says. Return whether the response is right."""
        until_s = time.monotonic() + REPEATED_S
        while True:
            ready = [pod for pod in self.pods if pod.is_ready] or self.pods
            pod, step, began_s = ready[number % len(ready)], self.step, time.monotonic()
            try:
                status, answer = call(pod, method, path, body)
            except (OSError, HTTPException) as error:
                status, answer = 0, repr(error).encode()
            if status in (200, 201) and (method != "GET" or value_in(json.loads(answer)) == self.written[path]):
                return True
            took_s = time.monotonic() - began_s
            text = f"{status} {method} {path}, {took_s:.1f} s: {answer.decode()}"
            if status not in (0, 503, 504) or time.monotonic() > until_s:
                self.lost.append(f"{step}, {pod}: {text}")
                return False
            self.repeated.append((step, pod, took_s, text))
            number += 1
            time.sleep(0.2)


def value_in(answer: Any) -> object:
    """Return the number that a client has written into an entry or a document."""
    return answer.get("value", answer.get("pieces"))


@contextmanager
def clients(pods: Pods) -> Iterator[Clients]:
    """Let clients work, and check in the end that every pod has everything that was acknowledged."""
    found = Clients(pods)
    names = [f"client-{secrets.token_hex(4)}" for _ in range(2)]
    threads = [pods.thread(lambda name=name: found.work(name)) for name in names]  # type: ignore[misc]
    try:
        yield found
    finally:
        found.is_over = True
        for thread in threads:
            thread.result()
    assert found.lost == []
    assert len(found.written) > 20
    total = sum(value for path, value in found.written.items() if "/docs/" in path)
    query = {**TOTAL, "where": {"city": names}}

    def lost() -> list[str]:
        wrong = [
            f"{pod} {path}"
            for pod in pods
            for path, value in found.written.items()
            if value_in(get(pod, path)) != value
        ]
        totals = [json.loads(call(pod, "POST", CUBE, query)[1]).get("rows") for pod in pods]
        return wrong or [f"{totals} instead of {total}"] * any(rows != [[total]] for rows in totals)

    wait(pods, "every pod has every acknowledged write", lambda: not lost(), lambda: str(lost()[:5]))


def get(pod: Pod, path: str) -> Any:
    """Return the content of a response."""
    return json.loads(call(pod, "GET", path)[1])


def wait(pods: Pods, what: str, condition: Callable[[], bool], more: Callable[[], str] = str) -> None:
    """Wait for a condition in the network of the pods. If it takes too long, the message has the state of all."""

    def state() -> str:
        servers = (f"{path}\n{path.read_text()[-8000:]}" for pod in pods for path in pod.volume.rglob("nats.log"))
        return "\n".join([more(), f"{pods}", *(f"{explain(pod)}\n{pod.log()[-2000:]}" for pod in pods), *servers])

    pods.thread(lambda: until(condition, what, state, STEP_S)).result()


def copies(pod: Pod) -> tuple[object, ...]:
    """Return the states of the copies of documents and entries, and how many voting nodes may die."""
    nodes = get(pod, "/databases/shop/topology").get("nodes", [])
    table = get(pod, "/tables/stock/partitions")
    states = [each["state"] for each in nodes]
    return states, table.get("state"), len(table.get("nodes", ())), get(pod, "/api/cluster").get("tolerates")


def explain(pod: Pod) -> str:
    """Return what a pod knows of all copies, for people."""
    try:
        return f"{pod}: {copies(pod)}"
    except (OSError, HTTPException) as error:
        return f"{pod}: {error!r}"


def settle(pods: Pods) -> None:
    """Wait until every copy is complete. `minReadySeconds` gives the copies of a new pod the time for that."""
    wait(pods, "all copies are complete", lambda: copies(pods[0]) == (["member"] * len(pods), "stable", len(pods), 1))
    wait(pods, "every cube is complete", lambda: all(call(pod, "POST", CUBE, TOTAL)[0] == 200 for pod in pods))


def test_new_pods_form_a_cluster_and_run_the_code_of_the_project(pods: Pods) -> None:
    settle(pods)
    for pod in pods:
        status, answer = pods.thread(partial(call, pod, "GET", "/bestsellers/north")).result()
        assert (status, answer[:2]) == (200, b'["'), answer


def test_a_rolling_restart_loses_no_request(pods: Pods) -> None:
    """The pods are replaced one after the other, each with a new address."""
    assert pods.service["publishNotReadyAddresses"]
    assert pods.set["spec"]["minReadySeconds"] >= 30
    settle(pods)
    with clients(pods) as found:
        for pod in reversed(pods):
            found.step = f"{pod.name} stops"
            pod.stop()
            found.step = f"{pod.name} starts"
            pod.start()
            wait(pods, f"{pod} is ready", lambda pod=pod: pod.is_ready)  # type: ignore[misc]
            found.step = f"{pod.name} is ready"
            settle(pods)
    refused = [text for _, _, took_s, text in found.repeated if took_s < WAITING_S]
    assert refused == [], "only an overloaded machine lets requests wait for so long"
    assert [pod.restarts for pod in pods] == [0, 0, 0], "no liveness probe has failed"


def test_pods_return_in_order_after_all_have_stopped(pods: Pods) -> None:
    """The first one must become ready without a majority, or Kubernetes would never start the second."""
    settle(pods)
    paths = ("/tables/stock/entries/kept", "/databases/shop/docs/orders/kept")
    for path in paths:
        assert pods.thread(partial(call, pods[0], "PUT", path, {"value": 7})).result()[0] in (200, 201)
    for pod in pods:
        pod.kill()
    pods.start_in_order()
    settle(pods)
    wait(pods, "every pod has the writes", lambda: all(value_in(get(pod, path)) == 7 for pod in pods for path in paths))


def test_the_loss_of_a_machine_loses_nothing(pods: Pods) -> None:
    """A pod never comes back. After a while, a new one with an empty volume takes its place, as the page says."""
    lost = pods[-1]
    settle(pods)
    with clients(pods) as found:
        found.step = "lost"
        lost.kill()
        enough = len(found.written) + 40
        wait(pods, "the others accept writes", lambda: len(found.written) > enough)
        found.step = "replaced"
        status, answer = pods.thread(
            lambda: call(pods[0], "POST", "/api/cluster/deregister", {"node": lost.name})
        ).result()
        assert status == 200, answer
        for each in lost.volume.iterdir():
            shutil.rmtree(each) if each.is_dir() else each.unlink()
        lost.start()
        wait(pods, f"{lost} is ready", lambda: lost.is_ready)
        settle(pods)
    assert [text for _, pod, took_s, text in found.repeated if pod is not lost and took_s < WAITING_S] == []


def test_a_full_volume_loses_and_hides_no_write(pods: Pods) -> None:
    """The pod is the first member of the database, to which the others forward their reads."""
    settle(pods)
    first = pods.thread(lambda: get(pods[0], "/databases/shop/topology")).result()["nodes"][0]["node"]
    with clients(pods) as found:
        found.step = "full"
        filling = fill(next(pod for pod in pods if pod.name == first).volume)
        try:
            wait(pods, "its copy is out of service", lambda: "'rehab'" in explain(pods[0]))
            enough = len(found.written) + 40
            wait(pods, "the others accept writes", lambda: len(found.written) > enough)
        finally:
            filling.unlink()
        found.step = "room"
        enough = len(found.written) + 40
        wait(pods, "writes go on", lambda: len(found.written) > enough)
        settle(pods)
    refused = [text for _, _, took_s, text in found.repeated if took_s < WAITING_S]
    others = [text for text in refused if "Free up disk space" not in text and not text.startswith("504")]
    assert others == [], "its refusals name the volume, or say that a change may have been made"


def test_the_dashboard_and_the_alerts_use_metrics_that_exist(pods: Pods) -> None:
    """The files of `config/monitoring`, compared with what Prometheus reads."""
    folder = ROOT / "config" / "monitoring"
    panels = json.loads((folder / "dashboard.json").read_text())["panels"]
    rules = yaml.safe_load((folder / "alerts.yml").read_text())["groups"][0]["rules"]
    texts = [*(panel["targets"][0]["expr"] for panel in panels), *(rule["expr"] for rule in rules)]
    used = {name for text in texts for name in re.findall(r"\b[a-z]+(?:_[a-z]+)+\b(?!\()", text)} - {
        "histogram_quantile"
    }
    scraped = pods.thread(lambda: call(pods[0], "GET", "/actuator/prometheus")[1].decode()).result()
    known = set(re.findall(r"^([a-z_]+)[{ ]", scraped, re.MULTILINE))
    assert len(used) > 12
    # These pods have no analytic tables. tests/database/test_metrics.py checks the names of their meters.
    assert {name for name in used if not name.startswith("database_")} <= known
