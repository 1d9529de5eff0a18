"""What a command loads to call a node."""

import subprocess
import sys

import pytest

PROGRAM = """
import sys
from app_framework.cli.connection import without_httpx_command
with without_httpx_command():
    import httpx
print(httpx.URL("http://node/cubes").path, [name for name in ("httpx._main", "rich") if name in sys.modules])
"""


@pytest.mark.slow
def test_httpx_works_without_its_own_command() -> None:
    found = subprocess.run([sys.executable, "-c", PROGRAM], check=True, capture_output=True, text=True)
    assert found.stdout.strip() == "/cubes []"
