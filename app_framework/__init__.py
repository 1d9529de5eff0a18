"""app-framework: write an `application.yml`, install a starter, and run a node that is wired, observable and tested.

    from app_framework import Application, Autowired, component

    @component
    class Greeter: ...

    app = Application(name="sample", sources=[Greeter])

Names are imported when they are first used, so that a command which needs none of them starts at once.
"""

__version__ = "0.12.0"

# This module imports nothing, not even `typing`: until `af` has replaced Python's handler, Ctrl+C prints a traceback.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from app_framework.boot import (
        Application,
        ApplicationContext,
        Clock,
        ConfigProperties,
        Duration,
        Environment,
        Field,
        Health,
        HealthIndicator,
        Lazy,
        Lifecycle,
        Named,
        SecretStr,
        TaskSupervisor,
        after_commit,
        all_of,
        any_of,
        auto_configuration,
        background_task,
        bean,
        component,
        configuration,
        failure_analyzer,
        none_of,
        on_component,
        on_condition,
        on_distribution,
        on_event,
        on_missing_component,
        on_module,
        on_profile,
        on_property,
        on_resource,
        on_single_candidate,
        runner,
        scheduled,
    )
    from app_framework.notebook.opening import open_cube
    from app_framework.web import Autowired

_OUTSIDE_BOOT = {"Autowired": ".web", "open_cube": ".notebook.opening"}

__all__ = [
    "Application",
    "ApplicationContext",
    "Autowired",
    "Clock",
    "ConfigProperties",
    "Duration",
    "Environment",
    "Field",
    "Health",
    "HealthIndicator",
    "Lazy",
    "Lifecycle",
    "Named",
    "SecretStr",
    "TaskSupervisor",
    "after_commit",
    "all_of",
    "any_of",
    "auto_configuration",
    "background_task",
    "bean",
    "component",
    "configuration",
    "failure_analyzer",
    "none_of",
    "on_component",
    "on_condition",
    "on_distribution",
    "on_event",
    "on_missing_component",
    "on_module",
    "on_profile",
    "on_property",
    "on_resource",
    "on_single_candidate",
    "open_cube",
    "runner",
    "scheduled",
]


if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        if name not in __all__:
            from app_framework._internal.wrong_names import refuse_name

            refuse_name(__name__, name)
        from importlib import import_module

        package = import_module(_OUTSIDE_BOOT.get(name, ".boot"), __name__)
        value: object = getattr(package, name)
        globals()[name] = value
        return value


def __dir__() -> list[str]:
    return sorted([*__all__, "__version__"])
