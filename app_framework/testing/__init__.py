"""Helpers for tests of applications and starters. The framework's own tests use them, too.

def test_the_starter_backs_off():
    with ContextRunner(auto=[GreetingAutoConfiguration]).sources(MyGreeter).run() as context:
        assert isinstance(context[Greeter], MyGreeter)
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.testing.application.client import AsyncClient as AsyncClient, Client as Client
    from app_framework.testing.application.clock import FrozenClock as FrozenClock
    from app_framework.testing.application.message_tester import MessageTester as MessageTester
    from app_framework.testing.application.runner import ContextRunner as ContextRunner
    from app_framework.testing.application.sql import (
        fresh_database as fresh_database,
        postgres as postgres,
        rolled_back as rolled_back,
    )
    from app_framework.testing.clusters.node import ApplicationNode as ApplicationNode, NodeStartError as NodeStartError
    from app_framework.testing.cubes.cube_tester import CubeTester as CubeTester
    from app_framework.testing.cubes.results import (
        CubeResult as CubeResult,
        ResultMismatchError as ResultMismatchError,
        RowsResult as RowsResult,
    )
    from app_framework.testing.cubes.verification import WrongAnswerError as WrongAnswerError, verify as verify
    from app_framework.testing.distribution_helper import DistributionTestHelper as DistributionTestHelper
    from app_framework.testing.golden import GoldenFiles as GoldenFiles, GoldenMismatchError as GoldenMismatchError
    from app_framework.testing.nodes.distribution_nodes import (
        Asked as Asked,
        DataNode as DataNode,
        Plan as Plan,
        QueryNode as QueryNode,
        RunningQuestion as RunningQuestion,
    )
    from app_framework.testing.nodes.errors import (
        JoinRefusedError as JoinRefusedError,
        NotOnRealNodesError as NotOnRealNodesError,
        UnknownNodeError as UnknownNodeError,
        UnsettledError as UnsettledError,
    )
    from app_framework.testing.nodes.simulated_node import NodeIsDownError as NodeIsDownError
    from app_framework.testing.streams.stream import StreamTester as StreamTester

lazy_exports(
    globals(),
    {
        "app_framework.testing.application.client": ["AsyncClient", "Client"],
        "app_framework.testing.application.clock": ["FrozenClock"],
        "app_framework.testing.application.message_tester": ["MessageTester"],
        "app_framework.testing.application.runner": ["ContextRunner"],
        "app_framework.testing.application.sql": ["fresh_database", "postgres", "rolled_back"],
        "app_framework.testing.clusters.node": ["ApplicationNode", "NodeStartError"],
        "app_framework.testing.cubes.cube_tester": ["CubeTester"],
        "app_framework.testing.cubes.results": ["CubeResult", "ResultMismatchError", "RowsResult"],
        "app_framework.testing.cubes.verification": ["WrongAnswerError", "verify"],
        "app_framework.testing.distribution_helper": ["DistributionTestHelper"],
        "app_framework.testing.golden": ["GoldenFiles", "GoldenMismatchError"],
        "app_framework.testing.nodes.distribution_nodes": ["Asked", "DataNode", "Plan", "QueryNode", "RunningQuestion"],
        "app_framework.testing.nodes.errors": [
            "JoinRefusedError",
            "NotOnRealNodesError",
            "UnknownNodeError",
            "UnsettledError",
        ],
        "app_framework.testing.nodes.simulated_node": ["NodeIsDownError"],
        "app_framework.testing.streams.stream": ["StreamTester"],
    },
)
