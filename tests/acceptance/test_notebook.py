"""The tutorial about notebooks, run in JupyterLab in Chromium. Its pictures are left in the test's folder."""

from __future__ import annotations

import doctest
import json
import os
import re
import secrets
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest
from playwright.sync_api import Browser, FrameLocator, Page, expect

from tests.chromium import chromium as chromium, needs_chromium
from tests.docs.conftest import clean_environment
from tests.docs.page import ROOT, blocks

JUPYTER = ROOT / ".make" / "jupyter"
pytestmark = [
    pytest.mark.acceptance,
    needs_chromium,
    pytest.mark.skipif(not JUPYTER.is_dir(), reason="needs JupyterLab: make .make/jupyter"),
]
OPTIONS = (
    "--allow-root --no-browser --ip=127.0.0.1 --port=0 --expose-app-in-browser --LabApp.news_url= "
    "--LabApp.extension_manager=readonly --LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate"
)
EXECUTE = """async (code) => {
  const { kernel } = jupyterapp.shell.currentWidget.sessionContext.session;
  const { content } = await kernel.requestExecute({ code }).done;
  return content.evalue ?? content.status;
}"""
PNL = np.random.RandomState(1).normal(scale=1000, size=(600, 250))
TOTAL, CREDIT, FX = PNL.sum(axis=0), PNL[0::3].sum(axis=0), PNL[1::3].sum(axis=0)
START_S_MAX = 180


def test_the_tutorial_runs_in_jupyterlab(chromium: Browser, lab: str, tmp_path: Path) -> None:
    page = chromium.new_page(viewport={"width": 1300, "height": 3000}, locale="en-US")
    page.set_default_timeout(START_S_MAX * 1000)
    errors: list[str] = []
    page.on("pageerror", lambda error: errors.append(str(error.stack)))
    page.goto(lab)
    page.get_by_text("| Idle").wait_for()
    command(page, "application:toggle-left-area")
    for _ in range(5):
        command(page, "notebook:run-cell-and-select-next")
    expect(page.locator("[data-mime-type='application/vnd.jupyter.stderr']")).to_have_text([])

    frames = page.locator("iframe[title='Pivot table']")
    first, scenarios = frames.first.content_frame, frames.last.content_frame
    plain = page.get_by_role("columnheader", name="var (crash)")
    expect_totals(first, write_var(TOTAL), "250 values")
    expect_totals(scenarios, *map(write_var, [TOTAL, 2 * TOTAL, TOTAL - CREDIT, TOTAL - FX / 2]))
    expect(frames.last).to_be_visible()
    expect(plain).to_be_hidden()
    page.screenshot(path=tmp_path / "live.png")

    # The tables follow a commit to a branch, a definition, and a correction in another frame.
    assert page.evaluate(EXECUTE, 'cube.insert("market", [{"id": 0, "shock": 3.0}], branch="crash")') == "ok"
    expect_totals(scenarios, *map(write_var, [TOTAL, 3 * TOTAL, TOTAL - CREDIT, TOTAL - FX / 2]))
    first.locator("body").evaluate("(body) => body.classList.add('former')")
    assert page.evaluate(EXECUTE, 'cube.define(shock="10 + 0 * trades")') == "ok"
    expect(first.locator("body.former")).to_have_count(0)  # the new numbers may arrive before the frame reloads
    expect_totals(first, write_var(10 * TOTAL), "250 values")
    first.get_by_role("button", name="Edit model").click()
    first.get_by_label("Name of Desk").fill("Team")
    first.get_by_role("button", name="Apply").click()
    expect(scenarios.locator("th.corner")).to_contain_text("Team")

    command(page, "notebook:run-cell-and-select-next")
    assert "Team" in (tmp_path / "risk" / "application.yml").read_text()
    command(page, "docmanager:save")

    # Without the node, the open notebook and the saved one both show the plain table.
    assert page.evaluate(EXECUTE, "cube.close()") == "ok"
    expect(plain).to_be_visible()
    page.reload()
    expect(page.get_by_role("cell", name=write_var(FX / 2))).to_be_visible()
    expect(frames.filter(visible=True)).to_have_count(0)
    page.get_by_text("| Idle").wait_for()
    page.screenshot(path=tmp_path / "saved.png")
    assert [each for each in errors if "/assets/" in each or "onload" in each] == []


def write_var(vector: np.ndarray) -> str:
    return f"{np.quantile(vector, 0.01):,.0f}"


def expect_totals(pivot: FrameLocator, *texts: str) -> None:
    expect(pivot.get_by_test_id("sheet").locator("tr.total td")).to_have_text(texts)


def command(page: Page, name: str) -> None:
    """Run a command of JupyterLab, and wait for its end."""
    page.evaluate("async (name) => { await jupyterapp.commands.execute(name); }", name)


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[str]:
    """The address of the tutorial in a running JupyterLab. It says localhost, so the frames are of another site."""
    write_notebook(tmp_path / "tutorial.ipynb")
    (kernel := tmp_path / "data" / "kernels" / "project").mkdir(parents=True)
    (kernel / "kernel.json").write_text(
        json.dumps(
            {
                "argv": [*launch("ipykernel_launcher"), "-f", "{connection_file}"],
                "display_name": "Python",
                "language": "python",
            }
        )
    )
    token, log = secrets.token_hex(), tmp_path / "jupyter.log"
    environment = clean_environment() | {
        "IPYTHONDIR": str(tmp_path / "ipython"),
        "JUPYTER_CONFIG_DIR": str(tmp_path / "config"),
        "JUPYTER_DATA_DIR": str(tmp_path / "data"),
        "JUPYTER_TOKEN": token,
        "JUPYTERLAB_DIR": os.fspath(JUPYTER / "share" / "jupyter" / "lab"),
    }
    words = [*launch("jupyterlab"), *OPTIONS.split()]
    with log.open("w") as out, subprocess.Popen(words, cwd=tmp_path, env=environment, stdout=out, stderr=out) as server:
        try:
            until = time.monotonic() + START_S_MAX
            while not (found := re.search(r"http://127\.0\.0\.1:([1-9]\d+)/lab", log.read_text())):
                assert server.poll() is None, log.read_text()
                assert time.monotonic() < until, log.read_text()
                time.sleep(0.2)
            yield f"http://localhost:{found[1]}/lab/tree/tutorial.ipynb?token={token}"
        finally:
            server.terminate()
            try:
                server.wait(START_S_MAX)
            except subprocess.TimeoutExpired:  # Jupyter sometimes outlives its kernels
                server.kill()


def launch(module: str) -> list[str]:
    """Return the command that runs a module of Jupyter. The locked libraries take precedence over its own."""
    code = f"import runpy, sys; sys.path.append({str(JUPYTER)!r}); runpy.run_module({module!r}, run_name='__main__')"
    return [sys.executable, "-c", code]


def write_notebook(file: Path) -> None:
    texts = [block.text for block in blocks(ROOT / "docs" / "tutorial" / "notebook.md") if block.language == "python"]
    sources = ["".join(each.source for each in doctest.DocTestParser().get_examples(text)) or text for text in texts]
    empty = {"cell_type": "code", "metadata": {}, "outputs": [], "execution_count": None}
    cells = [{**empty, "source": source.strip()} for source in sources]
    metadata = {"kernelspec": {"name": "project", "display_name": "Python"}}
    file.write_text(json.dumps({"cells": cells, "metadata": metadata, "nbformat": 4, "nbformat_minor": 4}))
