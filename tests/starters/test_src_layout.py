"""An installed project with a src layout names its application once."""

import httpx
import pytest

from tests.starters.installation import Installation, build_wheel

pytestmark = pytest.mark.installed

FILES = {
    "pyproject.toml": """
[build-system]
requires = ["hatchling"]
build-backend = "hatchling.build"

[project]
name = "shop"
version = "1"

[tool.app-framework]
app = "shop.main:app"
""",
    "application.yml": 'sql: {url: "sqlite:///shop.db", migrate: check}\nshop: {tax-rate: 19}',
    "src/shop/__init__.py": "",
    "src/shop/main.py": """
from fastapi import APIRouter
from sqlalchemy import text
from sqlalchemy.orm import Session
from app_framework import Application, Autowired, ConfigProperties, component

class ShopProperties(ConfigProperties, prefix="shop"):
    tax_rate: int = 0

router = component(APIRouter())

@router.get("/parcels")
def count_parcels(session: Autowired[Session]) -> int:
    return session.scalar(text("SELECT count(*) FROM parcels"))

app = Application("shop", scan="shop")
""",
    "src/shop/migrations/0001_parcels.py": """
import sqlalchemy as sa
from alembic import op

revision = "0001"
down_revision = None

def upgrade():
    op.create_table("parcels", sa.Column("id", sa.Integer(), primary_key=True))
""",
}


def test_the_commands_find_the_application_and_its_migrations(installer, tmp_path):
    project = tmp_path / "shop"
    for name, text in FILES.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    installation = Installation(tmp_path / "environment")
    wheels = [installer.framework, installer.starters["web"], installer.starters["sql"], build_wheel(project, tmp_path)]
    installation.add(*map(str, wheels))

    assert installation.run(project, "af", "config", "check").endswith("ok\n"), "only the application knows `shop`"
    assert "done: " in installation.run(project, "af", "migrate")
    with installation.start(project, "--server.port=0") as node:
        assert httpx.get(f"{node.url}/parcels").json() == 0
