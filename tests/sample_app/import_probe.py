"""Records the imports that run on an event loop, in every process that has this file as its `sitecustomize`.

Each is a line of JSON in the file that the variable LOOP_IMPORTS names.
"""

import asyncio
import json
import os
import sys
import threading
from importlib.machinery import PathFinder
from pathlib import Path


class ImportProbe:
    """A finder that leaves the work to the others. Python calls it for each module that is not loaded yet."""

    def find_spec(self, name: str, path: list[str] | None, _target: object = None) -> None:
        is_import = sys._getframe(2).f_code.co_name == "_find_and_load_unlocked"  # not just a search
        if not is_import or asyncio._get_running_loop() is None or PathFinder.find_spec(name, path) is None:
            return
        if not any(thread.name == "event-loop-watchdog" for thread in threading.enumerate()):
            return  # the application is still being configured, and nothing else needs the loop
        callers: list[str] = []
        frame = sys._getframe()
        while frame.f_back is not None and frame.f_globals.get("__name__") != "asyncio.events":
            frame = frame.f_back
            module = frame.f_globals.get("__name__", "")
            if module.startswith("importlib._bootstrap"):
                callers.clear()  # the outermost import is the cause
            elif module.startswith(("app_framework", "sample_app")):
                callers.append(f"{module}:{frame.f_code.co_name}")
        record = {"module": name, "callers": callers}
        with Path(os.environ["LOOP_IMPORTS"]).open("a", encoding="utf-8") as file:
            file.write(json.dumps(record) + "\n")


if __name__ == "sitecustomize":
    sys.meta_path.insert(0, ImportProbe())
