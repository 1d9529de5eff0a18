"""The start names what no source reaches, and is silent about correct applications."""

from __future__ import annotations

import sys

import pytest

from app_framework import Application
from app_framework.testing import ContextRunner
from tests.boot.projects import Project

FRAUD = "@component\nclass Fraud: ...\n"
ROUTER = "from fastapi import APIRouter\nrouter = APIRouter()\nrouter.get('/a')(lambda: 1)\n"
LISTENER = "class Audit:\n    @on_event\n    def note(self, event: int) -> None: ...\n"


def read_warnings(runner: ContextRunner) -> list[str]:
    return list(runner.prepare().wiring.warnings)


def test_a_module_that_a_package_leaves_out_is_named_without_being_imported(project: Project) -> None:
    project.write(
        {
            "main.py": "import shop\napp = Application(sources=[shop])",
            "shop/__init__.py": "@component\nclass Orders: ...",
            "shop/fraud.py": "raise RuntimeError\nimport app_framework as af\n@af.component(order=1)\nclass Fraud: ...",
        }
    )
    (warning,) = read_warnings(project.runner())
    assert warning == (
        "@component on shop.fraud.Fraud (shop/fraud.py:4) has no effect, because no source of the application reaches "
        'it. Scan its package with Application(scan="shop"), or add it to `sources`. If this is intended, add '
        '"shop.fraud.Fraud" to app.ignore-warnings'
    )
    assert "shop.fraud" not in sys.modules
    assert len(read_warnings(ContextRunner.of(Application(sources=[project.load("shop")])).auto())) == 1


FORGOTTEN = {
    "main.Fraud": {"main.py": f"{FRAUD}app = Application()"},
    "fraud.Fraud": {"main.py": "app = Application()", "fraud.py": FRAUD},
    "b.Fraud": {"main.py": "from a import Fraud\napp = Application(sources=[Fraud])", "a.py": FRAUD, "b.py": FRAUD},
    "b.router": {
        "main.py": "from a import router\napp = Application(sources=[router])",
        "a.py": ROUTER,
        "b.py": ROUTER,
    },
    "main.router": {"main.py": f"{ROUTER}app = Application()"},
    "shop.a.Outer.Inner": {
        "main.py": "app = Application(scan='shop')",
        "shop/a.py": "class Outer:\n    @component\n    class Inner: ...",
    },
    "shop.b.Fraud": {
        "main.py": "import shop.a\napp = Application(sources=[shop.a])",
        "shop/a.py": "",
        "shop/b.py": FRAUD,
    },
    "a.tick": {"main.py": "import a\napp = Application()", "a.py": "@scheduled(every=1)\ndef tick(): ..."},
    "a.Fraud": {"main.py": "from a import Fraud\ndef create(): return Application()\napp = create()", "a.py": FRAUD},
}


@pytest.mark.slow
@pytest.mark.parametrize("name", FORGOTTEN)
def test_what_is_forgotten_is_named_and_can_be_silenced(project: Project, name: str) -> None:
    project.write(FORGOTTEN[name])
    (warning,) = read_warnings(project.runner())
    assert f" {name} (" in warning
    assert read_warnings(project.runner().properties({"app.ignore-warnings": [name]})) == []
    assert read_warnings(project.runner().properties({"app.ignore-warnings": [name[:-1], ""]})) == [warning]


@pytest.mark.parametrize(
    ("main", "is_named"),
    [
        ("app = Application()", False),
        ("import shop.fraud\napp = Application()", True),
        ("app = Application(scan='shop.web')", True),
    ],
)
def test_the_package_around_that_of_the_application_counts_once_it_is_used(
    project: Project, main: str, is_named: bool
) -> None:
    project.write({"shop/__init__.py": "", "shop/web/main.py": main, "shop/fraud.py": FRAUD, "other.py": FRAUD})
    assert ["shop.fraud.Fraud" in each for each in read_warnings(project.runner("shop.web.main"))] == [True] * is_named


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "importing"),
    [
        ("blood_test", "from shop.blood_test import Fraud"),
        ("test_drives", "from . import (\n    test_drives,\n)"),
        ("test/results", "def read():\n    import shop.test.results"),
        ("migrations/birds", "import importlib\nimportlib.import_module('shop.migrations.birds')"),
    ],
)
def test_an_imported_module_is_named_even_if_a_scan_skips_its_name(project: Project, path: str, importing: str) -> None:
    module = f"shop.{path.replace('/', '.')}"
    project.write({"main.py": "app = Application(scan='shop')", f"shop/{path}.py": FRAUD, "shop/visits.py": importing})
    (warning,) = read_warnings(project.runner())
    assert f"@component on {module}.Fraud" in warning
    assert f'add "{module}" to Application(scan=' in warning
    project.write({"fixed.py": f"app = Application(scan=['shop', '{module}'])"})
    assert "fraud" in project.runner("fixed").prepare().definitions
    assert read_warnings(project.runner("fixed")) == []


@pytest.mark.slow
def test_a_search_that_gives_up_says_so(project: Project) -> None:
    project.write({"main.py": "app = Application()", "vendor/__init__.py": ""})
    for number in range(5_000):
        (project.folder / f"vendor/m{number}.py").touch()
    (warning,) = read_warnings(project.runner())
    assert "gave up after 5,000 files" in warning


CORRECT = {
    "the scan excludes it": {"main.py": "app = Application(scan='shop', scan_exclude='shop.a')", "shop/a.py": FRAUD},
    "only tests import it": {
        "main.py": "app = Application(scan='shop')",
        "conftest.py": "import shop.fakes_test",
        "shop/fakes_test.py": FRAUD,
    },
    "a condition leaves it out": {
        "main.py": "app = Application(scan='shop')",
        "shop/a.py": "@component(on_profile('prod'))\nclass Fraud: ...",
    },
    "the code chooses": {
        "main.py": "import a, b\napp = Application(sources=[a.Fraud if True else b.Fraud])",
        "a.py": FRAUD,
        "b.py": FRAUD,
    },
    "the code may add it": {
        "main.py": "parts = []\nif False:\n    import a\n    parts.append(a)\napp = Application(sources=parts)",
        "a.py": FRAUD,
    },
    "a second application in the module": {
        "main.py": f"{FRAUD}app = Application()\nworker = Application('worker', (Fraud,), scan='jobs')",
        "jobs/__init__.py": "",
        "jobs/a.py": FRAUD,
    },
    "a second application in another module": {
        "main.py": "app = Application()",
        "worker.py": f"from shop import Fraud as Check\n{LISTENER}app = Application(sources=[Check, Audit])",
        "shop/__init__.py": "from .a import Fraud",
        "shop/a.py": FRAUD,
    },
    "a bean creates it": {
        "main.py": f"{LISTENER}@bean\ndef audit() -> object: return Audit()\napp = Application(sources=[audit])"
    },
    "a bean imports it": {
        "main.py": "@bean\ndef audit() -> object:\n    from a import Audit\napp = Application(sources=[audit])",
        "a.py": LISTENER,
    },
    "an instance is listed": {"main.py": f"{FRAUD}app = Application(sources=[Fraud()])"},
    "it provides another type": {
        "main.py": f"class Check: ...\n{LISTENER}@component(provides=Check)\nclass A(Audit): ...\n"
        "app = Application(scan='main')"
    },
    "tests, scripts and environments": {
        "main.py": "app = Application()",
        **dict.fromkeys(("tests/__init__.py", "test_a.py", "conftest.py", "scripts/a.py", ".venv/a.py"), FRAUD),
    },
    "the decorator is a library's": {
        "main.py": "app = Application()",
        "a.py": "from reactpy import component\n@component\ndef page(): ...",
    },
    "a file is being edited": {"main.py": "app = Application()", "a.py": "@component\nclass ("},
    "a router is included": {
        "main.py": "import a, fastapi\napi = fastapi.FastAPI()\napi.include_router(a.router)\n"
        "app = Application(sources=[api])",
        "a.py": ROUTER,
    },
    "a bean includes a router": {
        "main.py": "import a, fastapi\n@bean\ndef api() -> fastapi.FastAPI: ...\napp = Application(sources=[api])",
        "a.py": ROUTER,
    },
    "another application lists the package": {
        "main.py": "app = Application()",
        "worker.py": "import jobs\napp = Application(sources=[jobs])",
        "jobs/__init__.py": "",
        "jobs/mail.py": FRAUD,
    },
    "routers are included in a loop": {
        "main.py": "import fastapi\napi = fastapi.FastAPI()\n"
        "for each in ['a']: api.include_router(__import__(each).router)\napp = Application(sources=[api])",
        "a.py": ROUTER,
    },
}


@pytest.mark.slow
@pytest.mark.parametrize("case", CORRECT)
def test_a_correct_application_gets_no_warning(project: Project, case: str) -> None:
    project.write(CORRECT[case])
    assert read_warnings(project.runner()) == []


def test_a_test_may_list_only_some_components(project: Project) -> None:
    some = f"from shop.a import Fraud\n{FRAUD.replace('Fraud', 'Fake')}app = Application(sources=[Fraud])"
    project.write({"shop/__init__.py": "", "shop/a.py": FRAUD, "shop/b.py": FRAUD, "test_some.py": some})
    assert read_warnings(project.runner("test_some")) == []
    assert read_warnings(ContextRunner(sources=[project.load("shop.a")])) == []
