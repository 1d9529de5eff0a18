"""Runs the scripts of the Studio without a browser, in the Node.js that Playwright ships."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import playwright

from app_framework.studio.pages import STATIC
from app_framework.web.studio.asset_files import STATIC as SHARED

Evaluate = Callable[..., Any]
NODE = Path(playwright.__file__).parent / "driver" / ("node.exe" if os.name == "nt" else "node")
PROGRAM = """
import { registerHooks } from "node:module";
import { createInterface } from "node:readline";

const [url, shared, ...modules] = process.argv.slice(1);
// A node serves both folders as one.
registerHooks({ resolve: (name, context, next) => next(name.endsWith("/request.js") ? shared : name, context) });
const [send, root] = [fetch, (await import(shared)).addressOfPath("/")];
globalThis.fetch = (path, options) => send(`${url}/${path.slice(root.length)}`, options);
for (const each of modules) Object.assign(globalThis, await import(each));
for await (const line of createInterface({ input: process.stdin })) {
  const [code, given] = JSON.parse(line);
  const run = async () => (0, eval)(`async ({ ${Object.keys(given)} }) => ${code}`)(given);
  console.log(JSON.stringify(await run().then((value) => ({ value }), ({ stack }) => ({ error: stack }))));
}
"""


class ScriptError(Exception):
    """Raised when a script throws an error."""


@contextmanager
def run_scripts(*modules: str, url: str = "") -> Iterator[Evaluate]:
    """Yield a function that evaluates JavaScript over the exports of some modules and its own keyword arguments."""
    files = [SHARED / "request.js", *(STATIC / f"{name}.js" for name in modules)]
    command = [str(NODE), "--input-type=module", "--eval", PROGRAM, "--", url, *(file.as_uri() for file in files)]
    environment = {**os.environ, "LC_ALL": "en_US.UTF-8"}
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8", env=environment
    ) as node:

        def evaluate(code: str, **given: object) -> Any:
            assert node.stdin is not None
            assert node.stdout is not None
            print(json.dumps([code, given]), file=node.stdin, flush=True)
            answer = json.loads(node.stdout.readline())
            if "error" in answer:
                raise ScriptError(answer["error"])
            return answer.get("value")

        try:
            yield evaluate
        finally:
            node.kill()
