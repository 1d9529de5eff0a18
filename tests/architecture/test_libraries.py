"""Names of libraries that are not part of their documented interface. Upper bounds in `pyproject.toml` keep them."""

from __future__ import annotations

import inspect

import pytest
from fastapi import APIRouter
from fastapi.dependencies.models import Dependant
from nats.aio.client import Client
from nats.aio.subscription import Subscription
from nats.aio.transport import TcpTransport
from uvicorn import Server
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol, RequestResponseCycle

USED = [
    (Client, "messaging/nats_client.py", "_subs _remove_sub _send_unsubscribe _connect_to_server _transport"),
    (Subscription, "messaging/nats_client.py", "_closed _id _pending_queue _stop_processing _wait_for_msgs_task"),
    (TcpTransport, "messaging/nats_client.py", "_io_writer"),
    (Server, "web/uvicorn_server.py", "capture_signals force_exit main_loop on_tick server_state should_exit startup"),
    (
        HttpToolsProtocol,
        "web/uvicorn_server.py",
        "connections cycle headers on_headers_complete on_message_begin parser send_400_response transport url",
    ),
    (RequestResponseCycle, "web/request_middleware.py", "response_complete send transport"),
    (Dependant, "web/autowired.py", "call"),
    (APIRouter, "web/application/route_tree.py", "_match_low_priority"),
    (APIRouter, "web/application/sources.py", "original_router"),
]
"""The class of the library, the module below `app_framework` that relies on it, and the names that it uses."""


@pytest.mark.parametrize(("owner", "module", "names"), USED, ids=lambda value: getattr(value, "__name__", ""))
def test_a_library_still_has_the_names_that_we_use(owner: type, module: str, names: str) -> None:
    """A new version without one of them needs a change of the module before its upper bound is raised."""
    source = inspect.getsource(owner)
    missing = [name for name in names.split() if name not in source]
    assert missing == [], f"{owner.__module__}.{owner.__name__} has changed, and app_framework/{module} relies on it"
