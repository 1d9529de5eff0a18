from .application.client import AsyncClient as AsyncClient, Client as Client
from .application.clock import FrozenClock as FrozenClock
from .application.message_tester import MessageTester as MessageTester
from .application.runner import ContextRunner as ContextRunner
from .application.sql import fresh_database as fresh_database, postgres as postgres, rolled_back as rolled_back
from .clusters.node import ApplicationNode as ApplicationNode, NodeStartError as NodeStartError
from .cubes.cube_tester import CubeTester as CubeTester
from .cubes.results import (
    CubeResult as CubeResult,
    ResultMismatchError as ResultMismatchError,
    RowsResult as RowsResult,
)
from .cubes.verification import WrongAnswerError as WrongAnswerError, verify as verify
from .distribution_helper import DistributionTestHelper as DistributionTestHelper
from .golden import GoldenFiles as GoldenFiles, GoldenMismatchError as GoldenMismatchError
from .nodes.distribution_nodes import (
    Asked as Asked,
    DataNode as DataNode,
    Plan as Plan,
    QueryNode as QueryNode,
    RunningQuestion as RunningQuestion,
)
from .nodes.errors import (
    JoinRefusedError as JoinRefusedError,
    NotOnRealNodesError as NotOnRealNodesError,
    UnknownNodeError as UnknownNodeError,
    UnsettledError as UnsettledError,
)
from .nodes.simulated_node import NodeIsDownError as NodeIsDownError
from .streams.stream import StreamTester as StreamTester
