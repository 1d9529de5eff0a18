"""What the real controllers of Kubernetes do with `config/kubernetes`. The tests report the state of each pod."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import yaml

from tests.acceptance.cluster import until
from tests.acceptance.deployment.control_plane import FILES, VERSIONS, ControlPlane, Namespace, running_control_plane
from tests.acceptance.deployment.programs import ROOT, run_program

pytestmark = pytest.mark.acceptance
PODS = ("store-0", "store-1", "store-2")
RELEASE_WITH_PARALLEL_PODS = "b68f82db"
CAUGHT_UP = timedelta(hours=1)
JUST_NOW = timedelta()


@pytest.fixture(scope="module", params=VERSIONS)
def plane(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    with running_control_plane(request.param, tmp_path_factory.mktemp("kubernetes")) as found:
        yield found


@pytest.fixture
def shop(plane: ControlPlane, tmp_path: Path) -> Namespace:
    return Namespace(plane, tmp_path / "files")


def test_an_update_takes_no_second_node_while_one_is_down_or_catches_up(shop: Namespace) -> None:
    install(shop)
    before = read_ids(shop, "pods")
    report(shop, "store-0", ready_for=None)
    wait_for_controller(shop, ready=2)
    kustomization = shop.folder / "kustomization.yaml"
    kustomization.write_text(kustomization.read_text().replace('newTag: "1"', 'newTag: "2"'))
    shop.kubectl("apply", "-k", ".")
    wait_for_controller(shop, ready=2)
    assert list_replaced(shop, before) == []
    report(shop, "store-0", JUST_NOW)
    wait_for_controller(shop, ready=3)
    assert list_replaced(shop, before) == []
    report(shop, "store-0", CAUGHT_UP)
    follow_update(shop, before)


def test_the_upgrade_from_parallel_pods_keeps_pods_and_volumes(shop: Namespace, tmp_path: Path) -> None:
    """With the commands of the upgrade guide."""
    archive = ["git", "-C", str(ROOT), "archive", f"--output={tmp_path}/old.tar", RELEASE_WITH_PARALLEL_PODS, "config"]
    if subprocess.run(archive, capture_output=True, check=False).returncode:
        pytest.skip("needs the history of the repository: git fetch --unshallow")
    run_program("tar", "-xf", "old.tar", folder=tmp_path)
    shop.copy_files(tmp_path / "config" / "kubernetes")
    install(shop)
    pods, volumes = read_ids(shop, "pods"), read_ids(shop, "persistentvolumeclaims")
    assert len(volumes) == len(PODS)
    shop.copy_files(FILES)
    with pytest.raises(AssertionError, match="updates to statefulset spec for fields other than"):
        shop.kubectl("apply", "-k", ".")
    steps = (ROOT / "docs" / "how-to" / "upgrade-from-early-releases.md").read_text()
    release, apply = re.findall(r"`kubectl ([^`]+)`", steps)
    shop.kubectl(*release.split())
    assert read_ids(shop, "pods") == pods
    shop.kubectl(*apply.split())
    follow_update(shop, pods)
    assert read_ids(shop, "persistentvolumeclaims") == volumes


def test_the_pod_monitor_gets_the_name_of_the_secret(shop: Namespace) -> None:
    kustomization = shop.folder / "kustomization.yaml"
    kustomization.write_text(kustomization.read_text().replace("resources: [", "resources: [pod-monitor.yaml, "))
    found = {each["kind"]: each for each in yaml.safe_load_all(shop.kubectl("kustomize", "."))}
    token = found["PodMonitor"]["spec"]["podMetricsEndpoints"][0]["authorization"]["credentials"]
    assert token["name"] == found["Secret"]["metadata"]["name"]
    assert token["key"] in found["Secret"]["data"]


def install(shop: Namespace) -> None:
    """Apply the files, and let each pod become ready as soon as it exists."""
    shop.kubectl("apply", "-k", ".", "--validate=strict", "--warnings-as-errors")
    for name in PODS:
        wait(shop, f"{name} is admitted", lambda name=name: name in shop.get("pods"))  # type: ignore[misc]
        report(shop, name, CAUGHT_UP)
    wait_for_controller(shop, ready=3)


def follow_update(shop: Namespace, before: dict[str, str]) -> None:
    """Check that each pod is replaced only when the one before it has caught up."""
    for number, name in reversed(list(enumerate(PODS))):
        wait(shop, f"{name} is new", lambda name=name: read_ids(shop, "pods").get(name) not in (None, before[name]))  # type: ignore[misc]
        wait_for_controller(shop, ready=2)
        report(shop, name, JUST_NOW)
        wait_for_controller(shop, ready=3)
        assert list_replaced(shop, before) == list(PODS[number:])
        report(shop, name, CAUGHT_UP)
    shop.kubectl("rollout", "status", "statefulset", "store", "--timeout=60s")


def report(shop: Namespace, pod: str, ready_for: timedelta | None) -> None:
    """Tell the API server, as a kubelet does, for how long a pod has been ready, or that it is not."""
    since = datetime.now(UTC) - (ready_for or JUST_NOW)
    ready = {"type": "Ready", "status": str(ready_for is not None), "lastTransitionTime": f"{since:%Y-%m-%dT%H:%M:%SZ}"}
    shop.report_status(pod, {"phase": "Running", "conditions": [ready]})


def wait_for_controller(shop: Namespace, ready: int) -> None:
    """Wait until the controller has acted on the last change. It writes its status after it has deleted a pod."""

    def has_acted() -> bool:
        found = shop.get("statefulsets")["store"]
        seen = found["status"].get("observedGeneration"), found["status"].get("readyReplicas")
        return seen == (found["metadata"]["generation"], ready)

    wait(shop, f"the controller counts {ready} ready pods", has_acted)


def wait(shop: Namespace, what: str, condition: Callable[[], bool]) -> None:
    """Wait for a condition. If it takes too long, the message has the events and the logs."""
    until(condition, what, lambda: shop.kubectl("get", "pods,events") + shop.plane.describe())


def read_ids(shop: Namespace, kind: str) -> dict[str, str]:
    """Return the unique id of each object by its name."""
    return {name: each["metadata"]["uid"] for name, each in shop.get(kind).items()}


def list_replaced(shop: Namespace, before: dict[str, str]) -> list[str]:
    """Return the pods that are gone or new."""
    now = read_ids(shop, "pods")
    return [name for name in PODS if now.get(name) != before[name]]
