"""What a figure was measured on: nothing that says whose machine it is."""

from __future__ import annotations

import contextlib
import math
import os
import platform
import re
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from importlib.metadata import distributions, version
from pathlib import Path

LIBRARIES = (
    "duckdb",
    "fastapi",
    "starlette",
    "uvicorn",
    "uvloop",
    "httptools",
    "pydantic",
    "dependency-injector",
    "orjson",
    "click",
    "polars",
    "datafusion",
    "chdb",
    "dishka",
    "litestar",
)
PROCESS_CLOCK = 2
"""The kind of clock of `clock_getcpuclockid`: of a whole process, by its scheduler."""
IDLE_SHARE = 0.05
"""A process that uses less of a core than this has no work left."""
CALM_AFTER_START_S = 2.5
"""A node begins to compress its tables about a second after its start."""


def machine_facts() -> list[str]:
    """Return a few lines about cores, memory, Python and libraries."""
    busy = f", load average {os.getloadavg()[0]:.1f} at the start" if hasattr(os, "getloadavg") else ""
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()
    return [
        f"{cores} cores{_processor()}, {_memory()}{platform.system()} {platform.machine()}{busy}",
        f"{platform.python_implementation()} {platform.python_version()}",
        ", ".join(f"{name} {version(name)}" for name in LIBRARIES if any(distributions(name=name))),
    ]


def name_processors(facts: Sequence[str]) -> str:
    """Return the part of the facts of a machine that decides whether its ratios compare with those of another one.

    >>> name_processors(["2 cores (AMD EPYC), 24 GiB, Linux x86_64", "CPython 3.11.7"])
    '2 cores (AMD EPYC)'
    """
    return facts[0].partition(", ")[0]


def name_conditions(facts: Sequence[str]) -> str:
    """Return the processors of a machine, with its load if other work had to share them.

    >>> name_conditions(["2 cores (AMD EPYC), 24 GiB, Linux x86_64, load average 9.5 at the start"])
    '2 cores (AMD EPYC), shared with other work at a load average of 9.5'
    >>> name_conditions(["2 cores (AMD EPYC), 24 GiB, Linux x86_64, load average 0.4 at the start"])
    '2 cores (AMD EPYC)'
    """
    found = re.match(r"(?P<cores>\d+) cores.*load average (?P<load>[\d.]+)", facts[0])
    if found is None or float(found["load"]) <= int(found["cores"]):
        return name_processors(facts)
    return f"{name_processors(facts)}, shared with other work at a load average of {found['load']}"


def _processor() -> str:
    """The name of the processor, where Linux reports it."""
    cpus = Path("/proc/cpuinfo")
    lines = cpus.read_text(encoding="utf-8").splitlines() if cpus.exists() else []
    names = [line.partition(":")[2].strip() for line in lines if line.startswith("model name")]
    return f" ({names[0]})" if names else ""


def _memory() -> str:
    if not hasattr(os, "sysconf"):
        return ""
    size_bytes = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    return f"{size_bytes / 2**30:.0f} GiB, "


def read_processor_time_s(pid: int) -> float:
    """Return the processor time of a process with all its threads, in finer steps than /proc/PID/stat has."""
    if not sys.platform.startswith("linux"):
        raise RuntimeError("the processor time of other processes can only be read on Linux")
    return time.clock_gettime(~pid << 3 | PROCESS_CLOCK)


def wait_until_idle(pid: int, *, calm_s: float = 0.15, work_s_max: float = 240) -> None:
    """Wait until a process has been idle for some time, or has used `work_s_max` of processor time.

    Neither depends on the clock, so a process gets its background work done on a busy machine, too.
    """
    started_s = read_processor_time_s(pid)
    before_s = -math.inf
    while (now_s := read_processor_time_s(pid)) - started_s < work_s_max:
        if now_s - before_s <= calm_s * IDLE_SHARE and not _has_runnable_thread(pid):
            return
        before_s = now_s
        time.sleep(calm_s)


def _has_runnable_thread(pid: int) -> bool:
    """Return whether a process runs, or waits for a processor."""
    try:
        threads = [file.read_text(encoding="utf-8") for file in Path(f"/proc/{pid}/task").glob("*/stat")]
    except OSError:  # a thread has just ended
        return True
    return any(thread.rpartition(") ")[2].startswith("R") for thread in threads)


def read_peak_memory_mb(pid: int) -> float:
    """Return the most memory that a process has had."""
    return _status_kb(pid, "VmHWM") / 1000


def resident_memory_mb(pid: int) -> float:
    """Return how much memory a process has now.

    Raises:
        FileNotFoundError: there is none, or the system does not report it.
    """
    return _status_kb(pid, "VmRSS") / 1000


@contextlib.contextmanager
def most_memory_mb(pid: int) -> Iterator[Callable[[], float]]:
    """Watch a process for the length of a block; the call returns the most memory that it had since.

    Raises:
        FileNotFoundError: there is none, or the system does not report it.
    """
    Path(f"/proc/{pid}/clear_refs").write_text("5", encoding="ascii")  # the peak becomes what it has now
    yield lambda: read_peak_memory_mb(pid)


def _status_kb(pid: int, name: str) -> int:
    for line in Path(f"/proc/{pid}/status").read_text(encoding="utf-8").splitlines():
        if line.startswith(f"{name}:"):
            return int(line.split()[1])
    raise LookupError(f"{name} is not told of process {pid}")
