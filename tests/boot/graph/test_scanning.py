"""`Application(scan=…)` reads a package with all its modules and folders."""

from __future__ import annotations

import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from app_framework import Application
from app_framework.errors import UserError
from app_framework.testing import Client, ContextRunner
from tests.boot.projects import Project

pytestmark = pytest.mark.slow

MAIN = {"main.py": 'app = Application("shop", scan="shop")'}
AF = Path(sys.executable).with_name("af")
BOMB = "raise RuntimeError('imported')"


def write_component(name: str) -> str:
    return f"@component\nclass {name}: ...\n"


def list_own(runner: ContextRunner) -> list[str]:
    definitions = runner.prepare().definitions.values()
    return [each.name for each in definitions if each.target.__module__.startswith(("shop", "billing"))]


@pytest.mark.parametrize("init", [{}, {"shop/__init__.py": ""}, {"shop/__init__.py": "from shop.z import Z"}])
def test_all_modules_and_folders_are_read_in_the_order_of_their_names(project: Project, init: dict[str, str]) -> None:
    places = {"z": "Z", "b/deep/er": "D", "b/c": "C", "a": "A", "e/__init__": "E", "e/_f": "F", "g-h": "G"}
    project.write({**MAIN, **init, **{f"shop/{path}.py": write_component(name) for path, name in places.items()}})
    assert list_own(project.runner()) == ["a", "c", "d", "e", "f", "g", "z"]


@pytest.mark.parametrize(
    "files",
    [
        *(f"{each}.py" for each in ("__main__", "a/__main__", "tests", "conftest", "test_a", "a/a_test", "test/b")),
        *("tests/__init__.py", "a/tests/b.py", "migrations/env.py", ".hidden/a.py"),
        *("alembic/env.py alembic/versions/one.py", "venv/pyvenv.cfg venv/lib/a.py"),
    ],
)
def test_tests_migrations_and_programs_are_not_imported(project: Project, files: str) -> None:
    project.write({**MAIN, "shop/contest.py": write_component("A"), **{f"shop/{each}": BOMB for each in files.split()}})
    assert list_own(project.runner()) == ["a"]


@pytest.mark.parametrize(
    "arguments",
    [
        "sources=[a.A], scan='shop'",
        "sources=[a.A()], scan='shop'",
        "sources=[a], scan=shop",
        "sources=[shop], scan=['shop', 'shop.a', shop]",
    ],
)
def test_what_is_scanned_and_listed_counts_once(project: Project, arguments: str) -> None:
    project.write(
        {
            "main.py": f"import shop\nfrom shop import a\napp = Application({arguments})",
            "shop/a.py": """
                @component(on_profile("default"))
                class A: ...
                Alias = A
            """,
            "shop/b.py": "from shop.a import A\n" + write_component("B"),
        }
    )
    assert list_own(project.runner()) == ["a", "b"]
    assert project.runner().prepare().conditions.to_text().count("on_profile(default)") <= 1


def test_a_condition_on_components_sees_those_of_later_modules(project: Project) -> None:
    project.write(
        {
            **MAIN,
            "shop/a.py": """
                class Mailer: ...
                @component(on_missing_component(Mailer))
                class Fallback(Mailer): ...
                @component(on_component(Mailer))
                class Digest: ...
            """,
            "shop/z.py": "from shop.a import Mailer\n@component\nclass Smtp(Mailer): ...",
        }
    )
    assert list_own(project.runner()) == ["smtp", "digest"]


def test_a_settings_class_is_known_even_if_nothing_takes_it(project: Project) -> None:
    project.write({**MAIN, "shop/a.py": "class Shop(ConfigProperties, prefix='shop'):\n    rate: int = 1"})
    assert "Did you mean: rate" in project.runner().properties({"shop.rat": 2}).fails().description


def test_each_router_is_served_once(project: Project) -> None:
    project.write(
        {
            **MAIN,
            "shop/api/orders.py": """
                from fastapi import APIRouter
                router = APIRouter()
                router.get("/orders")(lambda: 1)
            """,
            "shop/versions.py": """
                from fastapi import APIRouter
                from shop.api import orders
                first = component(APIRouter(prefix="/v1"))
                first.include_router(orders.router)
            """,
        }
    )
    with project.web_runner().run() as context, Client(context) as client:
        assert [client.get(each).status_code for each in ("/v1/orders", "/orders")] == [200, 404]


def test_the_tables_of_mapped_classes_are_a_source(project: Project) -> None:
    sqlalchemy = pytest.importorskip("sqlalchemy")
    models = """
        from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column
        class Base(DeclarativeBase): ...
        class Order(Base):
            __tablename__ = "orders"
            id: Mapped[int] = mapped_column(primary_key=True)
        metadata = Base.metadata
    """
    project.write({**MAIN, "shop/models.py": models})
    with project.runner().run() as context:
        assert [list(each.tables) for each in context.all(sqlalchemy.MetaData)] == [["orders"]]


def test_modules_can_import_the_application_that_scans_them(project: Project) -> None:
    project.write(
        {
            "shop/main.py": "app = Application(scan='.')",
            "shop/jobs.py": "from shop.main import app\n" + write_component("A"),
        }
    )
    assert list_own(project.runner("shop.main")) == ["a"]


def test_a_link_to_a_folder_above_is_not_followed(project: Project) -> None:
    project.write({**MAIN, "shop/__init__.py": "", "shop/a/b.py": write_component("B")})
    (project.folder / "shop" / "a" / "up").symlink_to(project.folder / "shop")
    assert list_own(project.runner()) == ["b"]


def test_a_package_in_an_archive_is_read(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    with zipfile.ZipFile(project.folder / "shop.zip", "w") as archive:
        for name in ("shop/__init__.py", "shop/a/__init__.py"):
            archive.writestr(name, "")
        archive.writestr("shop/a/b.py", "from app_framework import component\n" + write_component("B"))
    monkeypatch.syspath_prepend(project.folder / "shop.zip")
    project.write(MAIN)
    assert list_own(project.runner()) == ["b"]


@pytest.mark.parametrize(
    ("code", "told"),
    [(BOMB, "a.py:2"), ("import sys; sys.exit(2)", "__main__"), ("def (", "a.py, line 2"), ("import nope", "'nope'")],
)
def test_a_module_that_cannot_be_imported_stops_the_start(project: Project, code: str, told: str) -> None:
    project.write({**MAIN, "shop/a.py": code, "application.yml": "shop: {rate: 1}"})
    description = project.runner().fails().description
    assert "cannot import the module shop.a" in description
    assert told in description
    assert 'scan_exclude=["shop.a"]' in description


@pytest.mark.parametrize(
    ("excluded", "files"),
    [
        ("'shop.old'", "old.py"),
        ("'shop.old'", "old/__init__.py old/deep/er.py"),
        ("['shop.old', '.shop.b']", "old/a.py b.py"),
        ("'*_old'", "prices_old.py b/c_old/d.py"),
        ("'shop.*.script?'", "b/scripts/c.py"),
        ("['shop.tests', '*.migrations']", "tests/a.py"),
    ],
)
def test_excluded_modules_are_not_imported(project: Project, excluded: str, files: str) -> None:
    main = {"main.py": f"app = Application(scan='shop', scan_exclude={excluded})"}
    project.write({**main, "shop/older.py": write_component("A"), **{f"shop/{name}": BOMB for name in files.split()}})
    assert list_own(project.runner()) == ["a"]
    assert project.runner().prepare().wiring.warnings == ()


@pytest.mark.parametrize("name", ["shop.debgu", "debug", "shop.debug.py"])
def test_an_excluded_name_that_is_no_module_is_refused(project: Project, name: str) -> None:
    project.write({"main.py": f"app = Application(scan='shop', scan_exclude='{name}')", "shop/debug.py": ""})
    assert "Did you mean: shop.debug" in project.runner().fails().description


def test_a_pattern_that_excludes_nothing_is_named(project: Project) -> None:
    project.write({"main.py": "app = Application(scan='shop', scan_exclude='*_old')", "shop/a.py": ""})
    (warning,) = project.runner().prepare().wiring.warnings
    assert warning.startswith("scan_exclude='*_old' fits no module")


@pytest.mark.parametrize(("scan", "excluded"), [("shop", "shop/old"), ("shop", None), ("shop", [""]), ((), "shop.a")])
def test_what_cannot_be_excluded_is_refused_at_once(scan: str, excluded: str) -> None:
    with pytest.raises(UserError, match="scan_exclude"):
        Application(scan=scan, scan_exclude=excluded)


def test_a_misspelt_package_is_refused(project: Project) -> None:
    project.write({"main.py": "app = Application(scan='shopp')", "shop/a.py": ""})
    assert project.runner().fails().description == "scan='shopp' names no package. Did you mean: shop"


@pytest.mark.parametrize("scan", ["src/shop", "", "shop.*", Path("shop"), True, None, [Project]])
def test_what_cannot_be_a_package_is_refused_at_once(scan: str) -> None:
    with pytest.raises(UserError, match='scan="shop"'):
        Application(scan=scan)


@pytest.mark.processes
def test_a_running_script_is_not_imported_again(project: Project) -> None:
    main = """
        print("imported")
        @component
        class A: ...
        app = Application(scan="shop")
        with app.open(["--app.autoconfigure.enabled=false"]) as context:
            from shop.b import B
            print(type(context[B].a) is A)
    """
    project.write(
        {
            "shop/main.py": main,
            "shop/b.py": "from shop.main import A\n@component\nclass B:\n def __init__(s, a: A): s.a = a",
        }
    )
    done = subprocess.run([sys.executable, "-m", "shop.main"], capture_output=True, text=True, check=False)
    assert done.stdout.split() == ["imported", "True"], done.stderr


@pytest.mark.processes
def test_a_scanned_module_can_add_a_command(project: Project) -> None:
    project.write({**MAIN, "shop/jobs.py": "from main import app\n@app.cli.command()\ndef count(): print(3)"})
    assert subprocess.run([AF, "exec", "count"], capture_output=True, text=True, check=False).stdout == "3\n"
