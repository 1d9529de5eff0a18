from .actuator.endpoint import (
    Endpoint as Endpoint,
    EndpointRequest as EndpointRequest,
    EndpointResponse as EndpointResponse,
)
from .application import Application as Application
from .config.environment import Environment as Environment
from .config.errors import ConfigProblem as ConfigProblem, ConfigurationError as ConfigurationError
from .config.properties import (
    ConfigPath as ConfigPath,
    ConfigProperties as ConfigProperties,
    DataSize as DataSize,
    Duration as Duration,
    Field as Field,
    SecretStr as SecretStr,
)
from .context import ApplicationContext as ApplicationContext, Clock as Clock
from .decorators import (
    auto_configuration as auto_configuration,
    background_task as background_task,
    bean as bean,
    component as component,
    configuration as configuration,
    configuration_check as configuration_check,
    failure_analyzer as failure_analyzer,
    on_event as on_event,
    runner as runner,
    scheduled as scheduled,
)
from .deferred_calls import after_commit as after_commit
from .events import Events as Events, Ready as Ready, Started as Started, Stopping as Stopping
from .failure import FailureAnalysis as FailureAnalysis, FailureReport as FailureReport
from .graph.conditions import (
    Condition as Condition,
    ConditionContext as ConditionContext,
    Outcome as Outcome,
    all_of as all_of,
    any_of as any_of,
    none_of as none_of,
    on_component as on_component,
    on_condition as on_condition,
    on_distribution as on_distribution,
    on_missing_component as on_missing_component,
    on_module as on_module,
    on_profile as on_profile,
    on_property as on_property,
    on_resource as on_resource,
    on_single_candidate as on_single_candidate,
)
from .graph.container import NodeOnlyError as NodeOnlyError
from .graph.report import ConditionReport as ConditionReport
from .graph.wiring import NoSuchComponentError as NoSuchComponentError
from .graph.wiring_problems import WiringError as WiringError
from .injection import Lazy as Lazy, Named as Named
from .lifecycle import (
    ComponentCreationError as ComponentCreationError,
    Lifecycle as Lifecycle,
    StartTimeoutError as StartTimeoutError,
)
from .management.availability import Availability as Availability
from .management.health import Health as Health, HealthIndicator as HealthIndicator, Status as Status
from .management.metrics import Metrics as Metrics
from .origin import Origin as Origin
from .request_scope import RequestScope as RequestScope
from .starters import StarterError as StarterError
from .tasks.task_supervisor import BackgroundTask as BackgroundTask, TaskSupervisor as TaskSupervisor
