"""The processors, the memory and the disks that this process may use.

A container, a service or `taskset` often gives it less of both than its machine has. On Linux, these limits are in
control groups of version 1 or 2.
"""

from __future__ import annotations

import math
import os
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path, PurePosixPath

if sys.platform == "win32":
    from app_framework._internal.system import windows

NODE_BYTES = 256_000_000
"""The memory that a node needs beside its data, for code, connections and responses."""
THREAD_BYTES = 500_000_000
"""The memory for each thread of a database. Each has hash tables of its own, and cannot move all to the disk."""
_ROOT = Path("/")
_MACOS_OPEN_FILES = 10_240
"""The number that every Mac permits, although it reports no limit."""


def data_memory_bytes() -> int:
    """Return the memory that a database uses by default: four fifths of what a node has for data."""
    return max((memory_bytes() - NODE_BYTES) * 4 // 5, NODE_BYTES // 4)


def data_threads(memory_limit: int | None) -> int:
    """Return the default number of threads of a database: one per processor, but beyond two only if they fit."""
    return min(processors(), max(2, (memory_limit or data_memory_bytes()) // THREAD_BYTES))


@cache
def processors(root: Path = _ROOT) -> int:
    """Return the number of processors. A part of one counts as a whole one.

    Args:
        root: the folder with `proc` and `sys`.
    """
    allowed = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    shares = [quota / period for quota, period in _read_processor_quotas(root) if quota > 0]
    return max(1, math.ceil(min([allowed, *shares])))


@cache
def memory_bytes(root: Path = _ROOT) -> int:
    """Return the size of the memory.

    Args:
        root: the folder with `proc` and `sys`.
    """
    limits = [_numbers(text) for text in _settings(root, "memory", "memory.max", "memory.limit_in_bytes")]
    if sys.platform == "win32":
        physical = windows.read_physical_bytes()
    else:
        physical = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    return min([physical, *(limit[0] for limit in limits if limit)])


def read_resident_bytes() -> int:
    """Return the memory that this process uses. On macOS, it is the peak."""
    if sys.platform == "win32":
        return windows.read_resident_bytes()
    elif pages := _numbers(_ROOT / "proc/self/statm"):
        return pages[1] * os.sysconf("SC_PAGE_SIZE")
    else:
        import resource

        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)


def count_open_files() -> int | None:
    """Return the number of this process's file descriptors, or None on Windows."""
    try:
        return sum(1 for _ in Path("/dev/fd").iterdir())
    except OSError:
        return None


def raise_file_limit(wanted: int) -> None:
    """Permit this many open files, or as many as the system does. Windows has no such limit."""
    if sys.platform != "win32":
        with suppress(ImportError):
            import resource

            soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
            for limit in (wanted if hard == resource.RLIM_INFINITY else min(wanted, hard), _MACOS_OPEN_FILES):
                with suppress(ValueError, OSError):
                    if soft != resource.RLIM_INFINITY and soft < limit:
                        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
                    return


def file_system(folder: Path, root: Path = _ROOT) -> str:
    """Return the type of the file system that has a folder, such as ``ext4`` or ``nfs4``; empty if it is unknown.

    Args:
        folder: the folder. It does not have to exist yet.
        root: the folder with `proc` and `sys`.
    """
    path = folder.absolute().resolve()
    found = {Path(place[4]): kind[0] for place, kind in _read_mounts(root)}
    return next((found[ancestor] for ancestor in (path, *path.parents) if ancestor in found), "")


def _read_processor_quotas(root: Path) -> Iterator[tuple[int, int]]:
    """Yield the processor time that the process may use in a period, and the period. No limit is -1."""
    for setting in _settings(root, "cpu", "cpu.max", "cpu.cfs_quota_us"):
        match _numbers(setting):
            case [quota, period]:
                yield quota, period
            case [quota]:
                for period in _numbers(setting.with_name("cpu.cfs_period_us")):
                    yield quota, period


def _numbers(setting: Path) -> list[int]:
    """Return the numbers in a file; none if it says ``max`` or does not exist."""
    with suppress(OSError, ValueError):
        return [int(word) for word in setting.read_text(encoding="utf-8").split()]
    return []


def _settings(root: Path, controller: str, name: str, former_name: str) -> Iterator[Path]:
    """Yield the files with a setting of the process's group and of all groups around it, in both versions."""
    groups = [line.split(":", 2) for line in _lines(root / "proc/self/cgroup")]
    paths = {listed: path for _, controllers, path in groups for listed in controllers.split(",")}
    for (_, _, _, shown, mounted, *_), (system, _, options) in _read_mounts(root):
        if system == "cgroup2" and "" in paths:
            path = paths[""]
            wanted = name
        elif system == "cgroup" and controller in options.split(",") and controller in paths:
            path = paths[controller]
            wanted = former_name
        else:
            continue
        # A container may see the path of its group on the machine, but only the folder of this group.
        inner = PurePosixPath(path).relative_to(shown) if PurePosixPath(path).is_relative_to(shown) else PurePosixPath()
        for group in (inner, *inner.parents):
            yield root / mounted.lstrip("/") / group / wanted


def _read_mounts(root: Path) -> list[tuple[list[str], list[str]]]:
    """Return the fields of each mount before and after the separator; see `man 5 proc`."""
    parts = (line.partition(" - ") for line in _lines(root / "proc/self/mountinfo"))
    return [(place.split(" "), kind.split(" ", 2)) for place, _, kind in parts]


def _lines(file: Path) -> list[str]:
    try:
        return os.fsdecode(file.read_bytes()).splitlines()
    except OSError:  # not Linux
        return []
