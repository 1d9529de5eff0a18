"""The program of a real node in a test: it runs the application, and reports its status and rows in files."""

from __future__ import annotations

import asyncio
import importlib
import importlib.util
import json
import pickle
import sys
from collections.abc import Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any

from app_framework._internal.files.disk import replace_file
from app_framework.boot import Application, ApplicationContext
from app_framework.testing.clusters.status import read_status

STATUS_EVERY_S = 0.05


def run_node(folder: Path, ready_file: Path) -> int:
    """Run the application that `launch.json` in a folder describes, and return the exit code."""
    launch = json.loads((folder / "launch.json").read_text(encoding="utf-8"))
    context = _import_application(launch).context(
        profiles=launch["profiles"], environ=launch["environ"], properties=launch["properties"], manage_logging=True
    )
    try:
        context.run_in_new_loop(_serve(context, folder / "status.json", ready_file))
    except Exception as error:  # the test shows the text
        sys.stderr.write(context.failure(error).to_text())
        return 1
    return context.exit_code


def _import_application(launch: Mapping[str, Any]) -> Application:
    sys.path[:] = launch["path"]
    name = launch["module"]
    try:
        module = importlib.import_module(name)
    except ModuleNotFoundError as error:  # pytest also imports files that are not on the path
        if not f"{name}.".startswith(f"{error.name}."):
            raise
        spec = importlib.util.spec_from_file_location(name, launch["file"])
        assert spec is not None
        assert spec.loader is not None
        module = sys.modules[name] = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(module)
    app: Application = getattr(module, launch["variable"])
    return app


async def _serve(context: ApplicationContext, status_file: Path, ready_file: Path) -> None:
    async with context:
        stop = asyncio.ensure_future(context.stop_requested())
        status = None
        replace_file(ready_file, json.dumps({"http": context.addresses["http"]}).encode(), is_durable=False)
        while not stop.done():
            is_awaited = (status_request := status_file.with_name("status.request")).exists()
            if status != (status := read_status(context)):
                replace_file(status_file, json.dumps(asdict(status)).encode(), is_durable=False)
            if is_awaited:
                status_request.unlink()
            if (request := status_file.with_name("rows.request")).exists():
                await asyncio.to_thread(_send_rows, context, request)
            await asyncio.wait([stop], timeout=STATUS_EVERY_S)


def _send_rows(context: ApplicationContext, request: Path) -> None:
    """Handle the request of an oracle, which names a branch."""
    branch = request.read_text(encoding="utf-8")
    request.unlink()
    try:
        from app_framework.testing.clusters.node_rows import read_node_rows

        payload = pickle.dumps(read_node_rows(context, branch))
    except Exception as error:  # the test shows the text
        payload = pickle.dumps(repr(error))
    replace_file(request.with_suffix(".pickle"), payload, is_durable=False)


if __name__ == "__main__":
    sys.exit(run_node(Path(sys.argv[1]), Path(sys.argv[2].partition("=")[2])))
