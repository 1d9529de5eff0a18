"""The checks of the start run no lazy module. The scan runs those of its packages, and observes them."""

import sys

import pytest

from app_framework.testing import Client

LAZY = """
import importlib.util, sys

def load_lazily(name):
    spec = importlib.util.find_spec(name)
    spec.loader = importlib.util.LazyLoader(spec.loader)
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module
"""
API = """
from fastapi import Depends, FastAPI, HTTPException
from shop.lazy import load_lazily

dev = load_lazily("shop.dev")
plugins = [dev, {"tools": load_lazily("tools")}]

class Deferred:
    def __getattr__(self, name): return getattr(__import__("tools"), name)

tools = Deferred()

class Holder:
    deferred = tools
    module = dev
    def __init__(self): self.own = dev

holder = Holder()

@component
class Service(Holder):
    @property
    def tools(self): return dev.tools

def wrap(module):
    def use(*arguments): return module.run(*arguments)
    return use

use = wrap(dev)

def login(): raise HTTPException(401)

api = FastAPI(dependencies=[Depends(login)])
api.state.dev = dev

@api.get("/salaries")
def salaries(): return dev.salaries
"""
TRIPWIRE = "import sys, traceback\nsys.modules['shop'].loaded = ''.join(traceback.format_stack())\n"
DEV = f"{TRIPWIRE}from shop.api import api, login\napi.dependency_overrides[login] = lambda: None\n"
LISTED = "from shop.api import api, dev\napp = Application(sources=[api], scan='shop', scan_exclude=EXCLUDED)"
OF_BEAN = """
from fastapi import FastAPI

@bean
def served() -> FastAPI:
    from shop.api import api
    return api

app = Application(sources=[served], scan='shop', scan_exclude=EXCLUDED)
"""
BOTH_WAYS = pytest.mark.parametrize("main", [LISTED, OF_BEAN], ids=["before the scan", "during the scan"])


def write(project, main, excluded):
    modules = {"__init__": "loaded = ''", "lazy": LAZY, "api": API, "dev": DEV}
    project.write({f"shop/{name}.py": code for name, code in modules.items()})
    project.write({"main.py": main.replace("EXCLUDED", repr(excluded)), "tools.py": TRIPWIRE})


@pytest.mark.promise
@BOTH_WAYS
def test_an_excluded_lazy_module_does_not_run(project, main):
    write(project, main, ["shop.dev"])
    with project.web_runner().run() as context, Client(context) as client:
        assert not sys.modules["shop"].loaded, sys.modules["shop"].loaded
        assert client.get("/salaries").status_code == 401


@pytest.mark.promise
@BOTH_WAYS
def test_a_scanned_lazy_module_that_switches_the_login_off_is_refused(project, main):
    write(project, main, [])
    failure = " ".join(project.web_runner().fails().to_text().split())
    assert "shop.dev" in failure
    assert "dependency_overrides" in failure
