"""The files of `config/kubernetes` fit together. `tests/acceptance/deployment` runs them."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import httpx
import pytest
import yaml

from app_framework.boot.config.app_properties import AppProperties
from app_framework.testing import ContextRunner
from tests.cli.conftest import Af

FILES = Path(__file__).parents[2] / "config" / "kubernetes"
VARIABLES = {"POD_NAME": "store-0", "CLUSTER_SECRET": "s" * 32, "ADMIN_PASSWORD": "p" * 16, "METRICS_TOKEN": "t" * 32}


def test_the_configuration_is_valid_and_fits_the_pods(af: Af, installed: Callable[..., Path]) -> None:
    """Every node finds all others, has its variables, and stops before Kubernetes kills it."""
    installed("server")
    found: dict[str, Any] = {
        each["kind"]: each for each in yaml.safe_load_all((FILES / "store.yaml").read_text()) if "spec" in each
    }
    stateful, name = found["StatefulSet"]["spec"], found["StatefulSet"]["metadata"]["name"]
    node = yaml.safe_load((FILES / "node.yml").read_text())
    hosts = [f"{name}-{number}.{stateful['serviceName']}:8080" for number in range(stateful["replicas"])]
    assert (node["cluster"]["peers"], node["cluster"]["bootstrap-expect"]) == (hosts, len(hosts))
    pod = stateful["template"]["spec"]
    assert {each["name"] for each in pod["containers"][0]["env"]} == {
        *VARIABLES,
        "TMPDIR",
        "APP_CONFIG_ADDITIONAL_LOCATION",
    }
    checked = af("config", "check", "--config", str(FILES / "node.yml"), env=VARIABLES)
    assert (checked.exit_code, checked.output.splitlines()[-1]) == (0, "ok"), checked.output
    drain_s = float(node["app"]["lifecycle"]["drain-delay"].removesuffix("s"))
    defaults = AppProperties().lifecycle
    assert drain_s + defaults.stop_s + defaults.exit_timeout.total_seconds() < pod["terminationGracePeriodSeconds"]


def read(name: str) -> dict[str, Any]:
    """Return the last object of a file."""
    found: dict[str, Any] = list(yaml.safe_load_all((FILES / name).read_text()))[-1]
    return found


def test_the_pods_run_the_command_of_the_image_and_hide_none_of_its_files() -> None:
    (container,) = read("store.yaml")["spec"]["template"]["spec"]["containers"]
    assert not {"command", "args", "workingDir"} & container.keys()
    assert [each for each in container["volumeMounts"] if each["mountPath"].startswith("/app")] == []
    assert "name" not in read("node.yml")["app"]


def test_the_files_name_each_other() -> None:
    kustomization, labels = read("kustomization.yaml"), read("store.yaml")["spec"]["template"]["metadata"]["labels"]
    assert all((FILES / name).is_file() for name in (*kustomization["resources"], *kustomization["configurations"]))
    assert kustomization["secretGenerator"][0]["envs"] == (FILES / ".gitignore").read_text().split()
    assert read("ingress.yaml")["spec"]["rules"][0]["host"] in read("node.yml")["server"]["allowed-hosts"]
    assert read("network-policy.yaml")["spec"]["podSelector"]["matchLabels"] == labels
    assert read("pod-monitor.yaml")["spec"]["selector"]["matchLabels"] == labels


@pytest.mark.slow
def test_a_node_believes_the_ingress_and_is_scraped_with_the_token(installed: Callable[..., Path]) -> None:
    """This machine stands for the network of the pods."""
    installed("web")
    node = {key: value for key, value in read("node.yml").items() if key in ("server", "management", "security")}
    node["server"] |= {"address": "127.0.0.1", "port": 0}
    node["server"]["forwarded-headers.trusted"].append("127.0.0.1")
    (scrape,) = read("pod-monitor.yaml")["spec"]["podMetricsEndpoints"]
    token = VARIABLES[scrape["authorization"]["credentials"]["key"]]
    runner = ContextRunner().installed().yaml(yaml.safe_dump(node)).environ(VARIABLES)
    with runner.run() as context, httpx.Client(base_url=context.addresses["http"]) as client:
        as_prometheus = {"Host": "10.1.2.3:8080", "Authorization": f"Bearer {token}"}
        assert client.get(scrape["path"], headers=as_prometheus).status_code == 200
        assert client.get(scrape["path"]).status_code == 401
        for path in ("/actuator/metrics", "/actuator/info", "/studio", "/cubes", "/databases", "/tables"):
            assert client.get(path, headers=as_prometheus).status_code == 403
        assert client.get(scrape["path"], auth=("admin", VARIABLES["ADMIN_PASSWORD"])).status_code == 200
        as_ingress = {"Host": "store.example.com", "X-Forwarded-Proto": "https"}
        form = {"name": "admin", "password": VARIABLES["ADMIN_PASSWORD"]}
        assert "; Secure" in client.post("/login", data=form, headers=as_ingress).headers["set-cookie"]
