"""nginx in front of nodes, with its default buffers."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from app_framework.messaging.server import free_port
from tests.acceptance.cluster import until
from tests.tools import find_server

NGINX = find_server("nginx")
needs_nginx = pytest.mark.skipif(NGINX is None, reason="needs nginx: apt-get install nginx-light")
CONFIGURATION = """
daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
http {{
  access_log off;
  client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi;
  scgi_temp_path scgi;
  upstream nodes {{ {servers} }}
  server {{
    listen 127.0.0.1:{port};
    location / {{ return 410; }}
    location {prefix}/ {{
      proxy_pass http://nodes/;
      proxy_redirect off;
      proxy_http_version 1.1;
      proxy_set_header Host $http_host;
      proxy_set_header Upgrade $http_upgrade;
      proxy_set_header Connection $http_connection;
      proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
      proxy_set_header X-Forwarded-Proto $scheme;
      proxy_set_header X-Forwarded-Prefix {prefix};
    }}
  }}
}}
"""


@contextmanager
def run_nginx(folder: Path, prefix: str, *nodes: str) -> Iterator[str]:
    """Run a proxy that sends the requests below a prefix to some nodes in turn, and yield its address."""
    port = free_port()
    servers = " ".join(f"server {node.removeprefix('http://')};" for node in nodes)
    (folder / "nginx.conf").write_text(CONFIGURATION.format(port=port, servers=servers, prefix=prefix))

    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen([str(NGINX), "-p", str(folder), "-c", "nginx.conf", "-e", "stderr"]) as process:
        try:
            until(listens, "nginx listens")
            yield f"http://127.0.0.1:{port}{prefix}"
        finally:
            process.terminate()
