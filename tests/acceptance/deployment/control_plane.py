"""The real control plane of Kubernetes on loopback: etcd, the API server and the controllers. No kubelet runs."""

from __future__ import annotations

import json
import secrets
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import httpx
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.acceptance.cluster import until
from tests.acceptance.deployment.programs import ROOT, find_program, run_program
from tests.acceptance.trouble import free_ports

VERSIONS = ("1.33", "1.34")
"""The releases that the Makefile installs. They differ in what they make of a StatefulSet's policy."""
FILES = ROOT / "config" / "kubernetes"
SECRETS = {
    "CLUSTER_SECRET": "secret-of-the-nodes-of-this-test",
    "ADMIN_PASSWORD": "password-of-this-test",
    "METRICS_TOKEN": "token-of-the-scraper-of-this-test",
}
START_S = 180.0


class Namespace:
    """A new namespace that admits only pods which pass Pod Security "restricted", and a folder with files for it."""

    def __init__(self, plane: ControlPlane, folder: Path) -> None:
        self.plane, self.folder = plane, folder
        self.name = f"shop-{secrets.token_hex(4)}"
        plane.kubectl("create", "namespace", self.name)
        plane.kubectl("label", "namespace", self.name, "pod-security.kubernetes.io/enforce=restricted")
        self.copy_files(FILES)

    def copy_files(self, source: Path) -> None:
        """Copy the files and write the secrets, as the manual says."""
        shutil.copytree(source, self.folder, dirs_exist_ok=True)
        (self.folder / "secrets.env").write_text("".join(f"{name}={value}\n" for name, value in SECRETS.items()))

    def kubectl(self, *arguments: str) -> str:
        """Run kubectl in the namespace and its folder."""
        return self.plane.kubectl(f"--namespace={self.name}", *arguments, folder=self.folder)

    def get(self, kind: str) -> dict[str, Any]:
        """Return the objects of a kind by their names."""
        found = self.plane.api.get(self._locate(kind)).raise_for_status().json()
        return {each["metadata"]["name"]: each for each in found["items"]}

    def report_status(self, pod: str, status: dict[str, Any]) -> None:
        """Write the status of a pod, as a kubelet does."""
        path, headers = f"{self._locate('pods')}/{pod}/status", {"Content-Type": "application/merge-patch+json"}
        self.plane.api.patch(path, json={"status": status}, headers=headers).raise_for_status()

    def _locate(self, kind: str) -> str:
        return f"/{'apis/apps' if kind == 'statefulsets' else 'api'}/v1/namespaces/{self.name}/{kind}"


class ControlPlane:
    """The programs of one release of Kubernetes, with their files in a folder."""

    api: httpx.Client  # for frequent requests, because each kubectl takes a while to start

    def __init__(self, version: str, folder: Path) -> None:
        self._package, self._folder = f"kubernetes-{version}", folder
        self._kubectl = find_program(self._package, "kubectl")
        self._kubeconfig = folder / "kubeconfig"
        self._environ = {"HOME": str(folder)}  # no proxy, and no other cluster of the developer

    def kubectl(self, *arguments: str, folder: Path | None = None) -> str:
        """Run kubectl against this server."""
        config = f"--kubeconfig={self._kubeconfig}"
        return run_program(self._kubectl, config, *arguments, folder=folder, environ=self._environ)

    def describe(self) -> str:
        """Return the end of each log."""
        return "\n".join(f"{log.name}\n{log.read_text()[-2000:]}" for log in self._folder.glob("*.log"))

    def start(self, stack: ExitStack) -> None:
        """Start the programs. They end with the stack."""
        folder = self._folder
        *etcd_ports, port = free_ports(3)
        clients, peers = (f"http://127.0.0.1:{each}" for each in etcd_ports)
        url, token = f"https://127.0.0.1:{port}", secrets.token_hex(16)
        self._write_access(url, token)
        self._start_program(
            stack,
            "etcd",
            data_dir=folder / "etcd",
            listen_client_urls=clients,
            advertise_client_urls=clients,
            listen_peer_urls=peers,
            initial_advertise_peer_urls=peers,
            initial_cluster=f"default={peers}",
        )
        self._start_program(
            stack,
            "kube-apiserver",
            etcd_servers=clients,
            bind_address="127.0.0.1",
            advertise_address="127.0.0.1",
            endpoint_reconciler_type="none",  # the usual one refuses loopback
            secure_port=port,
            cert_dir=folder,
            token_auth_file=folder / "tokens.csv",
            authorization_mode="RBAC",
            service_cluster_ip_range="10.96.0.0/24",
            service_account_issuer="https://127.0.0.1",
            service_account_key_file=folder / "accounts.key",
            service_account_signing_key_file=folder / "accounts.key",
        )
        until((folder / "apiserver.key").exists, "the API server has its certificate", self.describe, START_S)
        trusted, login = ssl.create_default_context(cafile=folder / "apiserver.crt"), f"Bearer {token}"
        client = httpx.Client(
            base_url=url, verify=trusted, headers={"Authorization": login}, timeout=60, trust_env=False
        )
        self.api = stack.enter_context(client)
        until(self._is_ready, "the API server is ready", self.describe, START_S)
        self._start_program(
            stack,
            "kube-controller-manager",
            kubeconfig=self._kubeconfig,
            secure_port=0,
            leader_elect="false",
            controllers="statefulset,garbagecollector,serviceaccount,disruption",
        )

    def _write_access(self, url: str, token: str) -> None:
        (self._folder / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
        key = ec.generate_private_key(ec.SECP256R1()).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
        )
        (self._folder / "accounts.key").write_bytes(key)
        server = {"server": url, "certificate-authority": str(self._folder / "apiserver.crt")}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        }
        self._kubeconfig.write_text(json.dumps(config))

    def _start_program(self, stack: ExitStack, name: str, **flags: object) -> None:
        arguments = [f"--{flag.replace('_', '-')}={value}" for flag, value in flags.items()]
        with (self._folder / f"{name}.log").open("w") as log:
            command = [str(find_program(self._package, name)), *arguments]
            process = subprocess.Popen(command, env=self._environ, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        stack.callback(process.wait)
        stack.callback(process.kill)

    def _is_ready(self) -> bool:
        try:
            return self.api.get("/readyz").is_success
        except httpx.TransportError:
            return False


@contextmanager
def running_control_plane(version: str, folder: Path) -> Iterator[ControlPlane]:
    """Run a control plane for the length of a ``with``."""
    with ExitStack() as stack:
        plane = ControlPlane(version, folder)
        plane.start(stack)
        yield plane
