"""The functions of Windows that the standard library does not offer."""

from __future__ import annotations

import sys

if sys.platform == "win32":
    import _winapi
    import ctypes
    from collections.abc import Iterator
    from contextlib import ExitStack, contextmanager
    from ctypes import c_size_t, c_uint32, c_uint64
    from ctypes.wintypes import HANDLE

    _EXTENDED_LIMIT_INFORMATION = 9
    _KILL_ON_JOB_CLOSE = 0x2000
    _THIS_PROCESS = HANDLE(-1)
    _kernel = ctypes.WinDLL("kernel32", use_last_error=True)
    _kernel.CreateJobObjectW.restype = HANDLE

    class _JobLimits(ctypes.Structure):  # JOBOBJECT_EXTENDED_LIMIT_INFORMATION
        _fields_ = (
            ("time_limits", c_uint64 * 2),
            ("flags", c_uint32),
            ("working_set_limits", c_size_t * 2),
            ("process_limit", c_uint32),
            ("affinity", c_size_t),
            ("priorities", c_uint32 * 2),
            ("io_counters", c_uint64 * 6),
            ("memory_limits", c_size_t * 4),
        )

    class _MachineMemory(ctypes.Structure):  # MEMORYSTATUSEX
        _fields_ = (("size", c_uint32), ("load", c_uint32), ("physical", c_uint64), ("others", c_uint64 * 6))

    class _ProcessMemory(ctypes.Structure):  # PROCESS_MEMORY_COUNTERS
        _fields_ = (("head", c_uint32 * 2), ("peak", c_size_t), ("resident", c_size_t), ("others", c_size_t * 6))

    @contextmanager
    def tie_process(pid: int) -> Iterator[None]:
        """Let Windows kill a process when the block or this process ends."""
        with ExitStack() as handles:
            handles.callback(_winapi.CloseHandle, job := _check(_kernel.CreateJobObjectW(None, None)))
            limits = ctypes.byref(_JobLimits(flags=_KILL_ON_JOB_CLOSE))
            size = ctypes.sizeof(_JobLimits)
            _check(_kernel.SetInformationJobObject(HANDLE(job), _EXTENDED_LIMIT_INFORMATION, limits, size))
            process = _winapi.OpenProcess(_winapi.PROCESS_ALL_ACCESS, False, pid)
            handles.callback(_winapi.CloseHandle, process)
            _check(_kernel.AssignProcessToJobObject(HANDLE(job), HANDLE(process)) or not is_running(pid))
            yield

    def is_running(pid: int) -> bool:
        """Return whether a process exists and has not ended."""
        try:
            process = _winapi.OpenProcess(_winapi.SYNCHRONIZE, False, pid)
        except OSError:
            return False
        try:
            return _winapi.WaitForSingleObject(process, 0) == _winapi.WAIT_TIMEOUT
        finally:
            _winapi.CloseHandle(process)

    def read_physical_bytes() -> int:
        """Return the memory of the machine."""
        memory = _MachineMemory(size=ctypes.sizeof(_MachineMemory))
        _check(_kernel.GlobalMemoryStatusEx(ctypes.byref(memory)))
        return int(memory.physical)

    def read_resident_bytes() -> int:
        """Return the working set of this process."""
        memory = _ProcessMemory()
        _check(_kernel.K32GetProcessMemoryInfo(_THIS_PROCESS, ctypes.byref(memory), ctypes.sizeof(memory)))
        return int(memory.resident)

    def _check(result: int | None) -> int:
        if not result:
            raise ctypes.WinError(ctypes.get_last_error())
        return result
