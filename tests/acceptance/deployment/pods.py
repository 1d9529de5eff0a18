"""The work of a kubelet: containers of a real image that run as the API server's StatefulSet says.

Each pod has a network namespace with an address of its own, a read-only root file system with its volumes, and the
user, variables and probes of the StatefulSet. It needs the rights to create namespaces, as root has them.
"""

from __future__ import annotations

import ctypes
import os
import shlex
import signal
import subprocess
import threading
import time
from base64 import b64decode
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

import httpx

from tests.acceptance.cluster import until
from tests.acceptance.deployment.control_plane import Namespace
from tests.acceptance.deployment.images import Image
from tests.acceptance.deployment.networks import add_network, kill_processes

T = TypeVar("T")
NETWORK = "10.99.6"
ENDPOINTS_S = 1.0
"""The time until clients know that a pod stops. Kubernetes tells it to them and to the pod at the same time."""
START_S = 180.0
VOLUME = "300m"
LATE_NAMES_S = 2.0
"""The time until the others know the address of a new pod."""
CLONE_NEWNET = 0x40000000

CONTAINER = """
set -e
hostname {name}
mount --bind {image} {root}
cd {root}
mkdir -p proc sys dev {mount_points}
touch etc/hosts
for each in proc sys dev; do mount --rbind /$each $each; done
{mounts}
mount --bind {hosts} etc/hosts
mount -o remount,bind,ro {root}
exec chroot --userspec={user}:{group} {root} /bin/env -i -C {working_dir} {command}
"""
"""Starts a container. Buildah cannot give it a read-only root."""


class Pod:
    """One pod of the StatefulSet.

    Attributes:
        is_ready: whether it gets requests of clients.
        ready_since_s: the time at which it last became ready.
        restarts: how often the liveness probe would have restarted it.
    """

    def __init__(self, pods: Pods, number: int) -> None:
        self.pods = pods
        self.name = f"{pods.set['metadata']['name']}-{number}"
        self.folder = pods.folder / self.name
        self.host = f"{pods.network}-{number}"
        self.address = ""
        self.number, self.starts = number, 0
        self.is_ready, self.ready_since_s, self.restarts = False, 0.0, 0
        self.process: subprocess.Popen[bytes] | None = None
        self.volume = self.folder / "data"
        for each in ("root", "data", "config"):
            (self.folder / each).mkdir(parents=True)
        for name, text in pods.config.items():
            (self.folder / "config" / name).write_text(text)
        self.hosts = self.folder / "hosts"
        self.hosts.touch()

    @property
    def url(self) -> str:
        """Its URL, for clients in the same network."""
        return f"http://{self.address}:8080"

    def start(self) -> None:
        """Start it with a new address, as Kubernetes does."""
        self.starts += 1
        self.address = f"{NETWORK}.{10 * (self.number + 1) + self.starts}"
        _run(f"ip -n {self.host} addr flush dev eth0")
        _run(f"ip -n {self.host} addr add {self.address}/24 dev eth0")
        spec = self.pods.set["spec"]["template"]["spec"]
        (container,), user = spec["containers"], spec["securityContext"]
        places = {each["name"]: each["mountPath"] for each in container["volumeMounts"]}
        temporary = [each["name"] for each in spec["volumes"] if "emptyDir" in each]
        os.chown(self.volume, user["runAsUser"], user["fsGroup"])
        mounts = [
            f"mount -t tmpfs -o mode=1777 tmpfs .{place}"
            if name in temporary
            else f"mount --bind {self.folder / name} .{place}"
            for name, place in places.items()
        ]
        image = self.pods.image.config
        command = container.get("command", []) + container.get("args", []) or image["Cmd"]
        script = CONTAINER.format(
            name=self.name,
            root=self.folder / "root",
            mount_points=" ".join(f".{place}" for place in places.values()),
            mounts="\n".join(mounts),
            image=self.pods.image.root,
            hosts=self.hosts,
            user=user["runAsUser"],
            group=user["runAsGroup"],
            working_dir=container.get("workingDir", image["WorkingDir"]),
            command=shlex.join([*image["Env"], *self._variables(container), *command]),
        )
        with (self.folder / "log").open("ab") as log:
            command = ["ip", "netns", "exec", self.host, "unshare", "--mount", "--uts", "sh", "-c", script]
            self.process = subprocess.Popen(command, stdout=log, stderr=log, stdin=subprocess.DEVNULL)
        threading.Timer(LATE_NAMES_S, self.pods.publish_names).start()

    def _variables(self, container: Mapping[str, Any]) -> Iterator[str]:
        for each in container["env"]:
            match each:
                case {"name": name, "value": value}:
                    yield f"{name}={value}"
                case {"name": name, "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}:
                    yield f"{name}={self.name}"
                case {"name": name, "valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}:
                    yield f"{name}={b64decode(self.pods.secrets[secret]['data'][key]).decode()}"

    def stop(self) -> None:
        """Stop it like Kubernetes, which kills it if it takes too long."""
        assert self.process is not None
        self.process.send_signal(signal.SIGTERM)
        time.sleep(ENDPOINTS_S)
        self.is_ready = False
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(self.pods.set["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] - ENDPOINTS_S)
        self.kill()

    def kill(self) -> None:
        """Kill everything in it at once, like the loss of its machine."""
        self.is_ready = False
        kill_processes(self.host)
        if self.process is not None:
            self.process.wait()

    def watch(self) -> None:
        """Do what a kubelet does with the probes, until the pods are closed."""
        (container,) = self.pods.set["spec"]["template"]["spec"]["containers"]
        is_started, alive, ready = False, _Probe(container["livenessProbe"]), _Probe(container["readinessProbe"])
        process = None
        while not self.pods.closing.wait(0.2):
            if self.process is not process:
                process, is_started = self.process, False
            if process is None or process.poll() is not None:
                continue
            if not is_started:
                is_started = _Probe(container["startupProbe"]).succeeds(self.url)
                continue
            if alive.failures(self.url) >= alive.threshold:
                self.restarts += 1
            if (failures := ready.failures(self.url)) in (0, ready.threshold):
                if not self.is_ready:
                    self.ready_since_s = time.monotonic()
                self.is_ready = failures == 0 and self.process is process

    def log(self) -> str:
        """Return its log."""
        return (self.folder / "log").read_text(errors="replace")[-5000:]

    def __repr__(self) -> str:
        return f"<Pod {self.name} {self.address}{' ready' if self.is_ready else ''}>"


class _Probe:
    def __init__(self, probe: Mapping[str, Any]) -> None:
        self.path = probe["httpGet"]["path"]
        self.timeout_s = probe.get("timeoutSeconds", 1)
        self.threshold = probe.get("failureThreshold", 3)
        self._period_s, self._next_s, self._failures = probe.get("periodSeconds", 10), 0.0, 0

    def succeeds(self, url: str) -> bool:
        try:
            return httpx.get(url + self.path, timeout=self.timeout_s).is_success
        except httpx.HTTPError:
            return False

    def failures(self, url: str) -> int:
        """Return how often it has failed in a row. It is retried when its period is over."""
        if time.monotonic() >= self._next_s:
            self._next_s = time.monotonic() + self._period_s
            self._failures = 0 if self.succeeds(url) else self._failures + 1
        return self._failures


class Pods(list[Pod]):
    """All pods of the StatefulSet, in a network without a way out."""

    def __init__(self, folder: Path, applied: Namespace, image: Image) -> None:
        self.folder, self.image = folder, image
        self.network = f"pods{os.getpid()}"
        self.set, self.secrets = applied.get("statefulsets")["store"], applied.get("secrets")
        self.service = applied.get("services")[self.set["spec"]["serviceName"]]["spec"]
        volumes = self.set["spec"]["template"]["spec"]["volumes"]
        (config,) = (each["configMap"]["name"] for each in volumes if "configMap" in each)
        self.config: dict[str, str] = applied.get("configmaps")[config]["data"]
        self.closing = threading.Event()
        super().__init__(Pod(self, number) for number in range(self.set["spec"]["replicas"]))

    def start_in_order(self) -> None:
        """Start each pod only when those before it are available, as the policy `OrderedReady` does."""
        for pod in self:
            pod.start()
            until(partial(self._are_available, pod.number + 1), f"{pod.name} is available", self._logs, START_S)

    def _are_available(self, count: int) -> bool:
        """Return whether the first pods have been ready for `minReadySeconds`."""
        assert all(pod.process and pod.process.poll() is None for pod in self[:count]), self._logs()
        latest_s = time.monotonic() - self.set["spec"]["minReadySeconds"]
        return all(pod.is_ready and pod.ready_since_s <= latest_s for pod in self[:count])

    def _logs(self) -> str:
        return "\n".join(f"{pod}\n{pod.log()}" for pod in self if pod.process)

    def publish_names(self) -> None:
        """Tell every pod the addresses of the others, as the headless Service does."""
        for pod in self:
            known = [
                each for each in self if each.address and (self.service["publishNotReadyAddresses"] or each.is_ready)
            ]
            lines = [f"{each.address} {each.name}.{self.set['spec']['serviceName']}" for each in known]
            pod.hosts.write_text("\n".join(["127.0.0.1 localhost", f"{pod.address} {pod.name}", *lines, ""]))

    def thread(self, call: Callable[[], T]) -> Future[T]:
        """Run a function in a thread in the network of the pods."""

        def run() -> T:
            with Path("/run/netns", self.network).open() as namespace:
                if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
                    raise OSError(ctypes.get_errno(), "setns")
            return call()

        return ThreadPoolExecutor(1).submit(run)


@contextmanager
def running_pods(folder: Path, applied: Namespace, image: Image) -> Iterator[Pods]:
    """Start the pods of a namespace, and wait until they are ready."""
    with ExitStack() as stack:
        pods = Pods(folder, applied, image)
        add_network(pods.network, stack)
        _run(f"ip -n {pods.network} link add br0 type bridge")
        _run(f"ip -n {pods.network} addr add {NETWORK}.1/24 dev br0")
        _run(f"ip -n {pods.network} link set br0 up")
        for pod in pods:
            _run(f"mount -t tmpfs -o size={VOLUME} tmpfs {pod.volume}")
            stack.callback(_run, f"umount --lazy {pod.volume}")
            add_network(pod.host, stack)
            _run(f"ip -n {pod.host} link add eth0 type veth peer name {pod.name} netns {pods.network}")
            _run(f"ip -n {pod.host} link set eth0 up")
            _run(f"ip -n {pods.network} link set {pod.name} master br0 up")
            stack.callback(pod.kill)
        kubelets = [pods.thread(pod.watch) for pod in pods]
        stack.callback(lambda: [each.result() for each in kubelets])
        stack.callback(pods.closing.set)
        pods.start_in_order()
        yield pods


def _run(command: str) -> None:
    subprocess.run(command.split(), check=True)
