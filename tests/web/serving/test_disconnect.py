"""No change begins for a client that has left."""

import asyncio
from types import SimpleNamespace

import pytest
from starlette.requests import ClientDisconnect

from app_framework.testing.virtual_time import run_virtually
from app_framework.web.serving.disconnect import refuse_without_client

pytestmark = pytest.mark.promise


def test_the_change_of_a_client_that_has_left_does_not_begin():
    def begin(*, has_left):
        run_virtually(refuse_without_client, SimpleNamespace(is_disconnected=lambda: asyncio.sleep(0, has_left)))

    begin(has_left=False)
    with pytest.raises(ClientDisconnect):
        begin(has_left=True)
