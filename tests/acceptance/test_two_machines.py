"""Nodes on machines of their own, which reach each other under their network addresses only."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.acceptance.cluster import until
from tests.acceptance.processes import AF, clean_environ

SIZE = 5_000_000
NAMES = ("node-a", "node-b")
SETTINGS = """
security: {users: {ana: {password: ana-ana-ana-ana, roles: [admin]}}}
server.ssl.enabled: false
cluster: {id: shop, secret: 0123456789abcdef0123456789abcdef}
"""

pytestmark = [
    pytest.mark.acceptance,
    pytest.mark.skipif(
        shutil.which("ip") is None or shutil.which("curl") is None or os.geteuid() != 0,
        reason="needs the programs ip and curl, and root, to make two hosts on this machine",
    ),
]


def ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True)


@pytest.fixture
def hosts() -> Iterator[dict[str, str]]:
    """Two hosts, each with a network of its own and a cable between them, by their address."""
    made = {f"af-{os.getpid()}-{end}": f"10.77.0.{number}" for number, end in enumerate("ab", 1)}
    first, second = made
    try:
        for host in made:
            ip("netns", "add", host)
        ip("-n", first, "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", second)
        for host, address in made.items():
            ip("-n", host, "addr", "add", f"{address}/24", "dev", "eth0")
            for device in ("lo", "eth0"):
                ip("-n", host, "link", "set", device, "up")
        yield made
    finally:
        for host in made:
            subprocess.run(["ip", "netns", "delete", host], check=False)


def ask(host: str, url: str, *arguments: str) -> str:
    """Send a request from a host, and return the response."""
    command = ["ip", "netns", "exec", host, "curl", "-s", "-u", "ana:ana-ana-ana-ana", url, *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


RECORDER = """
import socket, sys
with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.ntohs(3)) as cable, open(sys.argv[1], "wb", 0) as file:
    cable.bind(("eth0", 0))
    print(flush=True)
    while True:
        file.write(cable.recv(1 << 17))
"""
"""Writes everything that passes a cable into a file."""


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_documents_reach_another_machine(tmp_path: Path, hosts: dict[str, str], is_encrypted: bool) -> None:
    """One is too large for a message, so the other node downloads it. One is on the first node only.

    Unless `cluster.ssl.enabled` is false, nobody on the way can read them.
    """
    (tmp_path / "application.yml").write_text(f"app: {{name: shop}}{SETTINGS}")
    (tmp_path / "document.json").write_text(json.dumps({"text": "a large secret " * (SIZE // 10)}))
    (first, address), (second, other) = hosts.items()
    encryption = [] if is_encrypted else ["--cluster.ssl.enabled=false"]
    recording = ["ip", "netns", "exec", first, sys.executable, "-c", RECORDER, str(tmp_path / "cable")]
    processes = [subprocess.Popen(recording, stdout=subprocess.PIPE)]
    try:
        assert processes[0].stdout is not None
        processes[0].stdout.readline()
        for name, (host, own) in zip(NAMES, hosts.items(), strict=True):
            started = ["node", "start", "--name", name, "--data-dir", name, "--port", "8080", f"--server.address={own}"]
            peer = ["--peer", f"{address}:8080"] if name != NAMES[0] else []
            command = [
                "ip",
                "netns",
                "exec",
                host,
                str(AF),
                *started,
                *peer,
                *encryption,
                "--ready-file",
                f"{name}.json",
            ]
            processes.append(subprocess.Popen(command, cwd=tmp_path, env=clean_environ(), stderr=subprocess.DEVNULL))
            until(lambda name=name: (tmp_path / f"{name}.json").exists(), f"{name} is ready")
        url, there = f"http://{address}:8080/databases", f"http://{other}:8080/databases"
        assert "Spade" in ask(first, url, "-d", '{"name": "Spade", "replicationFactor": 1}')
        ask(first, f"{url}/Spade/docs/users/1", "-X", "PUT", "--data-binary", f"@{tmp_path / 'document.json'}")
        ask(first, f"{url}/Spade/docs/users/2", "-X", "PUT", "-d", '{"text": "a forwarded secret"}')
        until(lambda: "a forwarded secret" in ask(second, f"{there}/Spade/docs/users/2"), "the second node forwards")
        until(
            lambda: '"state"' in ask(first, f"{url}/Spade/nodes", "-d", '{"node": "node-b"}'),
            "node-b is in the cluster",
        )
        until(lambda: '"Online"' in ask(second, there), "the copy is complete")
        assert len(ask(second, f"{there}/Spade/docs/users/1")) > SIZE
    finally:
        for process in processes:
            process.terminate()
            process.communicate()
    passed = (tmp_path / "cable").read_bytes()
    assert len(passed) > SIZE / 100  # it may be compressed
    readable = {word for word in (b"forwarded secret", b"/api/cluster/peer/", b"server_name") if word in passed}
    assert len(readable) == (0 if is_encrypted else 3), readable
