"""Processors and memory are those of the container, in both versions of control groups."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import pytest

from app_framework._internal.system.machine import file_system, memory_bytes, processors
from app_framework.database import Database
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.slow

MB = 1 << 20
V2 = "30 23 0:26 / /sys/fs/cgroup ro,nosuid,nodev,noexec,relatime - cgroup2 cgroup rw,nsdelegate,memory_recursiveprot"
V1 = """\
33 32 0:30 {0} /sys/fs/cgroup/cpu,cpuacct ro,nosuid,nodev,noexec,relatime master:14 - cgroup cgroup rw,cpu,cpuacct
36 32 0:33 {0} /sys/fs/cgroup/memory ro,nosuid,nodev,noexec,relatime master:16 - cgroup cgroup rw,memory"""
V1_GROUPS = "9:name=systemd:{0}\n6:cpu,cpuacct:{0}\n4:memory:{0}\n0::/"
POD = "/kubepods/burstable/pod9c0e/4f2a"


def machine(root: Path, groups: str, mounts: str, settings: Mapping[str, str]) -> Path:
    """Write the files that a process in a container sees."""
    files = {"proc/self/cgroup": groups, "proc/self/mountinfo": mounts}
    for name, content in {**files, **{f"sys/fs/cgroup/{name}": text for name, text in settings.items()}}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{content}\n")
    return root


@pytest.mark.parametrize(
    ("groups", "mounts", "settings"),
    [
        pytest.param("0::/", V2, {"cpu.max": "50000 100000", "memory.max": str(512 * MB)}, id="v2"),
        pytest.param(
            "0::/system.slice/shop.service",
            V2,
            {
                "system.slice/memory.max": str(512 * MB),
                "system.slice/shop.service/memory.max": "max",
                "system.slice/shop.service/cpu.max": "100000 100000",
            },
            id="v2, a service in a slice with the limit",
        ),
        pytest.param(
            V1_GROUPS.format(POD),
            V1.format(POD),
            {
                "cpu,cpuacct/cpu.cfs_quota_us": "70000",
                "cpu,cpuacct/cpu.cfs_period_us": "100000",
                "memory/memory.limit_in_bytes": str(512 * MB),
            },
            id="v1, with the path of the machine",
        ),
    ],
)
def test_the_limits_of_a_container_count(tmp_path: Path, groups: str, mounts: str, settings: Mapping[str, str]) -> None:
    found = machine(tmp_path, groups, mounts, settings)
    assert (processors(found), memory_bytes(found)) == (1, 512 * MB)


@pytest.mark.parametrize(
    ("groups", "mounts", "settings"),
    [
        pytest.param("0::/", V2, {"cpu.max": "max 100000", "memory.max": "max"}, id="v2"),
        pytest.param(
            V1_GROUPS.format("/"),
            V1.format("/"),
            {
                "cpu,cpuacct/cpu.cfs_quota_us": "-1",
                "cpu,cpuacct/cpu.cfs_period_us": "100000",
                "memory/memory.limit_in_bytes": "9223372036854771712",
            },
            id="v1",
        ),
        pytest.param("0::/", "28 1 0:25 / / rw,relatime - ext4 /dev/vda1 rw", {}, id="none"),
    ],
)
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has affinities")
def test_without_a_limit_those_of_the_machine_count(
    tmp_path: Path, groups: str, mounts: str, settings: Mapping[str, str]
) -> None:
    found = machine(tmp_path, groups, mounts, settings)
    physical = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    assert (processors(found), memory_bytes(found)) == (len(os.sched_getaffinity(0)), physical)


def test_the_file_system_of_a_folder_is_that_of_the_nearest_mount(tmp_path: Path) -> None:
    mounts = f"""\
28 1 0:25 / / rw,relatime - ext4 /dev/vda1 rw
41 28 0:44 / {tmp_path}/share rw,relatime shared:9 - nfs4 store:/vol rw,vers=4.2,addr=10.0.0.9"""
    found = machine(tmp_path, "0::/", mounts, {})
    folders = ("share/new/deep", "shared", "share")
    assert [file_system(tmp_path / each, found) for each in folders] == ["nfs4", "ext4", "nfs4"]
    assert file_system(tmp_path, tmp_path / "without proc") == ""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has affinities")
def test_a_process_that_may_use_one_processor_has_one_thread_for_queries() -> None:
    """DuckDB itself does not look at the affinity."""
    program = """
import os; os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
from app_framework.database.engine.duckdb import Engine
print(Engine(":memory:").cursor().rows("select current_setting('threads')"))"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout == "[(1,)]\n"


@pytest.mark.parametrize(
    ("cpus", "memory", "settings", "expected"),
    [
        (64, 2_048 * MB, {}, 3),
        (64, 512 * MB, {}, 2),
        (1, 512 * MB, {}, 1),
        (8, 64_000 * MB, {}, 8),
        (64, 64_000 * MB, {"memory-limit": "4GB"}, 8),
    ],
)
def test_default_threads_and_pool_follow_processors_and_memory(
    monkeypatch: pytest.MonkeyPatch, cpus: int, memory: int, settings: dict[str, str], expected: int
) -> None:
    monkeypatch.setattr("app_framework._internal.system.machine.processors", lambda: cpus)
    monkeypatch.setattr("app_framework._internal.system.machine.memory_bytes", lambda: memory)
    with ContextRunner([DatabaseAutoConfiguration]).properties({"database": settings}).run() as context:
        database = context[Database]
        threads = database.submit_job(lambda cursor: cursor.rows("SELECT current_setting('threads')")).result()
        assert (threads, database.limits.pool_size) == ([(expected,)], expected)
