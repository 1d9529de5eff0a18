from .definition import DataCubeDefinition as DataCubeDefinition, QueryCubeDefinition as QueryCubeDefinition
from .discovery.description import DataNode as DataNode
from .distribution import Distribution as Distribution
from .errors import (
    DataNodeUnavailableError as DataNodeUnavailableError,
    NoOwnerError as NoOwnerError,
    NotDistributedError as NotDistributedError,
    PartlyWrittenError as PartlyWrittenError,
)
from .forwarding.cube_writer import CubeCommit as CubeCommit
from .limits import DistributionLimits as DistributionLimits
from .query_cube import QueryCube as QueryCube
from .serving.masks import MaskReport as MaskReport
