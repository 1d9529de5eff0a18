"""A scan finds the same in a project that is installed from a wheel, or in editable mode."""

from __future__ import annotations

import json
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from tests.boot.projects import Project

ROUTER = "from fastapi import APIRouter\nrouter = component(APIRouter())\nrouter.get('/{}')(lambda: 1)\n"
FILES = {
    "shop/__init__.py": "",
    "shop/main.py": "app = Application(scan='.', scan_exclude='.script')",
    "shop/script.py": "raise RuntimeError",
    "shop/plain/orders.py": ROUTER.format("orders"),
    "shop/debug.py": ROUTER.format("debug").replace("component", ""),
    "shop/blood_test.py": ROUTER.format("results"),
    "shop/web.py": "from . import blood_test, debug\ndef add(api): api.include_router(debug.router)",
}
BACKENDS = {
    "hatchling.build": "[tool.hatch.build.targets.wheel]\npackages = ['code/shop']",
    # With this mapping, setuptools installs an import hook instead of a path.
    "setuptools.build_meta": "[tool.setuptools]\npackages = ['shop', 'shop.plain']\npackage-dir = {shop = 'code/shop'}",
}
START = """
import json, site, sys
site.addsitedir(sys.argv[1])
from app_framework.testing import Client, ContextRunner
from shop.main import app
runner = ContextRunner.of(app).only("web").properties({"server.enabled": False})
with runner.run() as context, Client(context) as client:
    print(json.dumps([[client.get(path).status_code for path in ("/orders", "/debug")], context.wiring.warnings]))
"""


def run_python(folder: Path, *arguments: str) -> str:
    done = subprocess.run([sys.executable, "-c", *arguments], cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()[-1]


@pytest.mark.processes
@pytest.mark.parametrize("kind", ["wheel", "editable"])
@pytest.mark.parametrize(
    "backend", ["hatchling.build", pytest.param("setuptools.build_meta", marks=pytest.mark.acceptance)]
)
def test_an_installed_package_is_scanned(tmp_path: Path, backend: str, kind: str) -> None:
    tools = tmp_path / "tools"
    if backend == "setuptools.build_meta":  # the release that comes with Python 3.11 cannot build wheels
        install = [sys.executable, "-m", "pip", "install", "--quiet", f"--target={tools}", "setuptools>=70.1"]
        subprocess.run(install, check=True)
    source = tmp_path / "source"
    settings = f"[project]\nname = 'shop'\nversion = '1'\n{BACKENDS[backend]}"
    Project(source).write({"pyproject.toml": settings, **{f"code/{name}": text for name, text in FILES.items()}})
    build = f"import sys; sys.path.insert(0, sys.argv[1]); import {backend}; print({backend}.build_{kind}('dist'))"
    wheel = run_python(source, build, str(tools))
    with zipfile.ZipFile(source / "dist" / wheel) as archive:
        archive.extractall(tmp_path / "site-packages")
    statuses, (warning,) = json.loads(run_python(tmp_path, START, str(tmp_path / "site-packages")))
    assert statuses == [200, 404]
    assert "the router shop.blood_test.router" in warning
