"""A node that reads its copy for another node works for the same tenant."""

from functools import partial
from unittest import mock

import pytest

from app_framework._internal.concurrency.tenants import CURRENT_TENANT, Tenant, working_for
from app_framework.distribution.copies.cube_copies import STATES
from app_framework.distribution.copies.messages import Request
from app_framework.distribution.copies.service import handle_forwarded_read
from app_framework.distribution.limits import DistributionLimits
from app_framework.distribution.protocol.contribution import DataCubeId
from app_framework.distribution.protocol.data_cube_client import DataCubeClient, QueryCubeContext
from app_framework.distribution.protocol.data_cube_requests import REPLIES
from app_framework.distribution.protocol.subjects import SubjectNames
from app_framework.messaging.memory import MemoryNetwork
from app_framework.messaging.messenger import Messenger
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing.virtual_time import run_virtually


@pytest.mark.promise
def test_a_forwarded_read_counts_against_the_share_of_its_tenant():
    senders = [Tenant("alp", 1_000), None, Tenant("bay", 2_000)]
    charged = []

    async def list_members(**_):
        charged.append(CURRENT_TENANT.get())
        return ()

    copies = mock.Mock()
    copies.read_status().state = next(iter(STATES))
    copies.restrict().members = list_members
    request = Request("sales", "members", {"level": "product"}, ReadablePart(({},)), "model", "rules")

    async def forward():
        network = MemoryNetwork()
        subjects = SubjectNames("shop")
        async with Messenger(network.bus("a")) as with_copy, Messenger(network.bus("b")) as without_copy:
            host = mock.Mock(messenger=with_copy, cubes={"sales": copies})
            await with_copy.serve(subjects.of_data("a", "copies", "read"), partial(handle_forwarded_read, host))
            context = QueryCubeContext("copies", "b", subjects, without_copy, mock.Mock(), DistributionLimits(), {})
            client = DataCubeClient(context, lambda _: None)
            message = await REPLIES.pack(without_copy, [request.to_bytes()])
            for tenant in senders:
                with working_for(tenant):
                    await client.send(DataCubeId("a", "copies"), "read", message, 10)

    run_virtually(forward)
    assert charged == senders
