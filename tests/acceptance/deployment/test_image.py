"""The Dockerfile of `af new`, built and run by buildah."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.acceptance.cluster import until
from tests.acceptance.deployment.images import Builder, Image
from tests.acceptance.deployment.networks import NEEDS_NAMESPACES, add_network, kill_processes
from tests.acceptance.deployment.programs import run_program

pytestmark = [pytest.mark.acceptance, NEEDS_NAMESPACES]
USERS = "APP_SECURITY_USERS={ana: {password: change-me, roles: [admin]}}"
START_S = 180.0
CLIENT = "import httpx, sys; print(httpx.get('http://127.0.0.2:8080' + sys.argv[1], auth=('ana', 'change-me')).text)"
"""Only a node that listens on all addresses responds at this one."""
COMPANY_LOGIN = """
security:
  oidc: {issuer: "https://127.0.0.1:9", client-id: shop, client-secret: secret-of-this-test}
  roles: {reader: [employees]}
"""


def test_an_image_runs_the_project_without_root_and_has_no_secrets(builder: Builder, project: Path) -> None:
    needed = ["pricing.py", "shop/routes/orders.py", "shop/build/cart.py", "templates/mail.html", "config/a.yml"]
    private = [".env", ".git/config", ".venv/x.py", ".app/shop.db", "kubernetes/secrets.env", "tls/node.key"]
    private += ["shop.duckdb", "shop.duckdb.wal", "data/usage.db", "data/usage.db-wal", "backups/nodes/shop/part"]
    for name in (*needed, *private):
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).touch()
    image = builder.build(project)
    assert [name for name in (*needed, *private) if (image.root / "app" / name).exists()] == needed
    assert run_program(*image.runner, "python", "-c", "import os; print(os.getuid())") == "1000\n"
    with running(image, project.parent / "log") as get:
        assert get("/bestsellers/north").startswith('["')


def test_an_application_that_is_only_yaml_runs_with_a_company_login(builder: Builder, project: Path) -> None:
    (project / "main.py").unlink()
    shutil.rmtree(project / "shop")
    (project / "config").mkdir()
    (project / "config" / "application.yml").write_text(COMPANY_LOGIN)
    with running(builder.build(project), project.parent / "log") as get:
        assert "revenue" in get("/cubes/sales")


@contextmanager
def running(image: Image, log: Path) -> Iterator[Callable[[str], str]]:
    """Run the command of an image until its health check passes, and provide a function that gets a path."""
    network = f"image{os.getpid()}"
    inside = ["ip", "netns", "exec", network, *image.runner]
    _, *check = image.config["Healthcheck"]["Test"]
    with ExitStack() as stack:
        add_network(network, stack)
        with log.open("w") as output:
            command = [*inside, "env", USERS, "APP_SERVER_SSL_ENABLED=false", *image.config["Cmd"]]
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        stack.callback(process.wait)
        stack.callback(kill_processes, network)

        def is_healthy() -> bool:
            assert process.poll() is None, log.read_text()
            done = subprocess.run([*inside, *check], stdin=subprocess.DEVNULL, capture_output=True, check=False)
            return done.returncode == 0

        until(is_healthy, "the container is healthy", log.read_text, START_S)
        yield lambda path: run_program(*inside, "python", "-c", CLIENT, path)
