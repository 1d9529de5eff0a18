"""Creates `Messages`, and subscribes the methods with `@on_message` if the application has any."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from app_framework._internal.installation import install_command
from app_framework._internal.lazy_exports import lazy_exports
from app_framework.boot import (
    ApplicationContext,
    ConditionContext,
    Environment,
    FailureAnalysis,
    Outcome,
    auto_configuration,
    bean,
    configuration_check,
    failure_analyzer,
    on_component,
    on_condition,
)
from app_framework.boot.config.errors import ConfigProblem, ConfigurationError
from app_framework.boot.decorators import marked_attributes
from app_framework.boot.events import Started
from app_framework.boot.graph.definition import Definition, Definitions
from app_framework.errors import FrameworkError, near_matches
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.messengers import canonical_name
from app_framework.messaging.properties import MessagingProperties, messenger_type
from app_framework.messaging.typed.declarations import (
    Declaration,
    Delivery,
    ListenerError,
    MessageMarker,
    describe_declaration_error,
    read_declarations,
)
from app_framework.messaging.typed.message_type import DECLARED_SUBJECTS
from app_framework.messaging.typed.messages import EventStore, Messages

if TYPE_CHECKING:
    from app_framework.messaging.typed.listeners import Listeners

lazy_exports(globals(), {"app_framework.messaging.typed.listeners": ["Listeners"]})


def list_markers(definitions: Iterable[Definition]) -> list[MessageMarker]:
    """Return the options of all methods with `@on_message`."""
    return [
        mark for definition in definitions for _, mark in marked_attributes(definition.provided_class, MessageMarker)
    ]


def has_listeners(context: ConditionContext) -> Outcome:
    """Match if a component has a method with `@on_message`."""
    found = bool(list_markers(context.definitions))
    return Outcome(found, f"found {'a' if found else 'no'} method with @on_message")


def needs_node(_: ConditionContext) -> Outcome:
    """Never match, so that scripts get the component, without a messenger if that belongs to the node."""
    return Outcome(False, "durable events need no messenger")


# It comes late, because the components of any starter may have listeners.
@auto_configuration(on_component(Messenger), order=1_000)
class MessagesAutoConfiguration:
    """Publishes typed messages, and calls their listeners."""

    @bean(node_only=on_condition(needs_node))
    async def typed_messages(
        self, context: ApplicationContext, messenger: Messenger | None, store: EventStore | None
    ) -> Messages:
        """The publisher of typed messages."""
        declarations = _check(context.environment, context.assembly.definitions)
        subjects = {declaration.kind.subject for declaration in declarations if not declaration.options.durable}
        messages = Messages(messenger, context.events, store, subjects)
        if subjects and context.is_node:
            messages.held = []
        context.events.listen(Started, lambda _: _refuse_hidden_listeners(context))
        return messages

    @bean(on_condition(has_listeners), node_only=True)
    def message_listeners(
        self, context: ApplicationContext, messages: Messages, messenger: Messenger, properties: MessagingProperties
    ) -> Listeners:
        """The subscriptions of the methods with `@on_message`."""
        from app_framework.messaging.typed.listeners import Listeners

        declarations = read_declarations(context.definitions.values())
        return Listeners(declarations, context, messages, messenger, properties.drain_timeout.total_seconds())

    @bean(on_condition(has_listeners), scope="request")
    def message_delivery(self) -> Delivery:
        """The event of a durable listener, which is given to its unit of work."""
        raise FrameworkError("a Delivery exists only while a durable listener is running")

    @configuration_check
    def check_listeners(self, environment: Environment, definitions: Definitions) -> None:
        """Check the methods with `@on_message`, and the settings that name messages."""
        _check(environment, definitions)

    @failure_analyzer
    def explain_listeners(self, error: ListenerError) -> FailureAnalysis:
        """Show each error with its file and line."""
        descriptions, hints = zip(*error.problems, strict=True)
        return FailureAnalysis("\n".join(descriptions), "\n".join(dict.fromkeys(hints)))


def _check(environment: Environment, definitions: Definitions) -> list[Declaration]:
    """Return the marked methods, or raise the errors in them and in the settings."""
    properties = environment.bind(MessagingProperties)
    deliver = properties.durable.deliver
    if not (properties.forward or properties.streams or deliver is not None or list_markers(definitions.values())):
        return []
    hint = ""
    if not definitions.providing(EventStore):
        hint = "Set sql.url, for example to sqlite:///app.db"
        if not environment.contains("sql.url"):
            hint += f". It needs the starter sql: {install_command('app-framework-starter-sql')}"
    declarations = read_declarations(definitions.values(), hint)
    problems = []

    def refuse(key: str, message: str, action: str, near: tuple[str, ...] = ()) -> None:
        problems.append(ConfigProblem("bad-value", f"{key} {message}", environment.origin(key), near, action, key=key))

    if properties.forward and hint:
        refuse("messaging.forward", "needs SQLite or PostgreSQL, where events wait for their receivers", f"{hint}.")
    for subject in sorted(
        {subject for listed in properties.forward.values() for subject in listed} - DECLARED_SUBJECTS
    ):
        action = "Write the subject as in @message, and let the application import that class."
        message = f"names {subject!r}, which is not the subject of a message class"
        refuse("messaging.forward", message, action, near_matches(subject, DECLARED_SUBJECTS))
    names = {declaration.options.durable for declaration in declarations if declaration.options.durable}
    if deliver is not None and hint:
        refuse("messaging.durable.deliver", "needs SQLite or PostgreSQL, where events wait", f"{hint}.")
    for name in sorted(set(deliver or ()) - names):
        message = f"names {name!r}, which is not a durable listener of this process"
        action = 'Write the name as in @on_message(durable="NAME"), and activate its component.'
        refuse("messaging.durable.deliver", message, action, near_matches(name, names))
    has_workers = not hint and (deliver is not None or not properties.forward)  # they may share these settings
    if properties.streams and not (names or has_workers):
        refuse("messaging.streams", "is only read for durable listeners", 'Add one: @on_message(durable="NAME").')
    is_nats = canonical_name(messenger_type(environment)) == "nats"
    if properties.streams and not (is_nats and environment.contains("nats.servers")):
        refuse("messaging.streams", "needs servers with JetStream", "Set messaging.type: nats and nats.servers.")
    if problems:
        raise ConfigurationError(problems)
    return declarations


def _refuse_hidden_listeners(context: ApplicationContext) -> None:
    """Refuse listeners that the declared type of a bean does not show. Publishers in scripts could not know them."""
    declared = {definition.provided_class for definition in context.definitions.values()}
    problems = []
    for name in context.wiring.order:
        cls = type(context.store.get(name))
        if cls not in declared and name not in context.overridden:
            known = dict(marked_attributes(context.definitions[name].provided_class, MessageMarker))
            message = f"is hidden by the return type of the bean {name!r}"
            hint = f"Declare it as `-> {cls.__name__}`"
            hidden = (method for method, _ in marked_attributes(cls, MessageMarker) if method not in known)
            problems += [describe_declaration_error(cls, method, message, hint) for method in hidden]
    if problems:
        raise ListenerError(problems)
