"""Lazy names are imported on first use, also where the package has no source text."""

from __future__ import annotations

import importlib
import os
import py_compile
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import pytest

import app_framework

PACKAGE = Path(app_framework.__file__).parent


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ModuleType]:
    """Return a package with two lazy names."""
    folder = tmp_path / "lazy_shop"
    folder.mkdir()
    (folder / "prices.py").write_text("TAX = 7\nRATE = 2\n", encoding="utf-8")
    (folder / "__init__.py").write_text(
        "from app_framework._internal.lazy_exports import export_from_stub\nexport_from_stub(globals())\n",
        encoding="utf-8",
    )
    (folder / "__init__.pyi").write_text("from .prices import RATE as RATE, TAX as TAX\n", encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    yield importlib.import_module("lazy_shop")
    for name in ("lazy_shop", "lazy_shop.prices"):
        sys.modules.pop(name, None)


def test_a_name_is_imported_when_it_is_first_used(shop: ModuleType) -> None:
    assert shop.__all__ == dir(shop) == ["RATE", "TAX"]
    assert "lazy_shop.prices" not in sys.modules
    assert (shop.TAX, shop.RATE) == (7, 2)
    with pytest.raises(AttributeError, match="module 'lazy_shop' has no attribute 'TAKS'"):
        shop.TAKS


@pytest.mark.processes
def test_the_eager_imports_of_other_libraries_leave_ours_lazy() -> None:
    code = "import os, sys, app_framework.olap\n"
    code += "print('app_framework.olap.cube' in sys.modules, os.environ['EAGER_IMPORT'])"
    printed = subprocess.check_output([sys.executable, "-c", code], env=os.environ | {"EAGER_IMPORT": "1"}, text=True)
    assert printed == "False 1\n"


@pytest.mark.processes
def test_the_client_is_imported_from_a_zip_file(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "all.zip", "w") as archive:
        for file in (*PACKAGE.rglob("*.py"), *PACKAGE.rglob("*.pyi")):
            archive.write(file, file.relative_to(PACKAGE.parent).as_posix())
    code = "import sys; sys.path.insert(0, 'all.zip')\n"
    code += "from app_framework.client import connect; print(connect.__code__)"
    assert "all.zip" in subprocess.check_output([sys.executable, "-c", code], cwd=tmp_path, text=True)


SETTINGS = """
server: {port: 0}
database:
  tables:
    sales: {source: {csv: sales.csv}}
schemas:
  Shop:
    base: sales
    cubes:
      sales: {dimensions: {Region: [region]}, measures: {revenue: {sum: amount}}}
"""
PROGRAM = """
import json, pathlib, signal, threading, time, urllib.request

import app_framework
from app_framework.client import connect


def ask():
    try:
        while not pathlib.Path("ready.json").exists():
            time.sleep(0.02)
        address = json.loads(pathlib.Path("ready.json").read_text())["http"]
        for path in ("actuator/beans", "actuator/conditions", "actuator/configprops", "studio"):
            urllib.request.urlopen(f"{address}/{path}").close()
        with connect(address) as client:
            print("answer", client.cubes["sales"].query(measures=["revenue"], levels=["region"]).rows)
    finally:
        signal.raise_signal(signal.SIGINT)


print("package", pathlib.Path(app_framework.__file__).name)
threading.Thread(target=ask, daemon=True).start()
app_framework.Application(name="shop").run(ready_file=pathlib.Path("ready.json"))
"""


@pytest.mark.processes
def test_an_installation_with_only_bytecode_starts_a_node_and_answers_a_query(tmp_path: Path) -> None:
    installed = tmp_path / "installed"
    shutil.copytree(PACKAGE, installed / PACKAGE.name, ignore=shutil.ignore_patterns("__pycache__"))
    for source in installed.rglob("*.py"):
        py_compile.compile(str(source), str(source.with_suffix(".pyc")), doraise=True)
        source.unlink()
    (tmp_path / "sales.csv").write_text("region,amount\nnorth,5\nnorth,7\n", encoding="utf-8")
    (tmp_path / "application.yml").write_text(SETTINGS, encoding="utf-8")
    run = subprocess.run(
        [sys.executable, "-c", PROGRAM, "--management.endpoints.web.exposure.include=*"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(installed)},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert "package __init__.pyc" in run.stdout, run.stderr
    assert "answer (('north', 12),)" in run.stdout, run.stdout + run.stderr
