"""Gauges about this process, from the interpreter and the operating system."""

from __future__ import annotations

import gc
import sys
import threading
import time

from app_framework._internal.system.machine import count_open_files, processors, read_resident_bytes
from app_framework.boot.management.metrics import Metrics


def add_process_metrics(metrics: Metrics) -> None:
    """Add gauges for CPU, memory, threads, open files, garbage collection and uptime."""
    started_s = time.time()
    began_s = time.monotonic()
    metrics.gauge(
        "process.start.time", lambda: started_s, "Start time of the application, since the Unix epoch.", unit="seconds"
    )
    metrics.gauge("process.uptime", lambda: time.monotonic() - began_s, "Uptime of the application.", unit="seconds")
    for name in ("process.cpu", "process.cpu.time"):  # the first one of each pair is the usual name in dashboards
        metrics.gauge(name, time.process_time, "CPU time of the process.", unit="seconds")
    metrics.gauge("system.cpu.count", processors, "Processors that the process may use.")
    for name in ("process.resident.memory", "process.memory.rss"):
        metrics.gauge(name, read_resident_bytes, "Resident memory of the process.", unit="bytes")
    for name in ("process.open.fds", "process.files.open"):
        metrics.gauge(name, count_open_files, "Open file descriptors.")
    metrics.gauge("python.threads.live", threading.active_count, "Live threads.")
    for generation in range(len(gc.get_stats())):
        _add_collections(metrics, generation)
    metrics.only_grow("process.cpu", "python.gc.collections", "python.gc.collected")
    version = ".".join(map(str, sys.version_info[:3]))
    labels = {"version": version, "implementation": sys.implementation.name}
    metrics.gauge("python.info", lambda: 1.0, "The interpreter, in the labels.", labels=labels)


def _add_collections(metrics: Metrics, generation: int) -> None:
    def read(what: str) -> float:
        return float(gc.get_stats()[generation][what])

    labels = {"generation": str(generation)}
    metrics.gauge("python.gc.collections", lambda: read("collections"), "Garbage collections.", labels=labels)
    metrics.gauge("python.gc.collected", lambda: read("collected"), "Objects collected.", labels=labels)
