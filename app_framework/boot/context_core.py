"""The inside of an `ApplicationContext`, which the packages of the framework share."""

from __future__ import annotations

from app_framework.boot.autowiring.diagnosis import find_flaw, near_misses
from app_framework.boot.autowiring.parameters import Parameter
from app_framework.boot.autowiring.selection import select
from app_framework.boot.context_state import ContextState
from app_framework.boot.graph.wiring import Binding, NoSuchComponentError, binding_of
from app_framework.boot.late_components import LateComponents
from app_framework.boot.marked_methods import MarkedMethods
from app_framework.boot.origin import type_name
from app_framework.boot.run_options import RunOptions
from app_framework.errors import near_matches


class ContextCore(ContextState):
    """The state of an `ApplicationContext` and the parts that work on it. No release promises it to users."""

    def __init__(self, options: RunOptions) -> None:
        super().__init__(options)
        self.methods = MarkedMethods(self, self.bind)
        self.late = LateComponents(self, self.methods)

    def bind(self, parameter: Parameter, *, in_request: bool) -> Binding:
        """Return the components for a parameter.

        Raises:
            NoSuchComponentError: when a constructor with this parameter would be refused.
        """
        for wanted_type in parameter.types:
            self.late.begin_now(wanted_type)
        definitions = self.assembly.definitions
        selection = select(definitions, parameter, in_request=in_request)
        parameter = selection.parameter
        flaw = find_flaw(selection, definitions)
        if parameter.has_default and self.has_store:
            selection.found = [
                definition for definition in selection.found if not flaw and definition.name not in self.store.absent
            ]
        is_missing = parameter.is_required and not selection.found
        if not (selection.is_ambiguous or is_missing or (flaw and not parameter.has_default)):
            return binding_of(selection)
        wanted = parameter.type
        name = parameter.qualifier
        candidates = [] if flaw else [definition.selector for definition in definitions.providing(wanted)]
        known = [type_name(definition.provides) for definition in definitions.values()]
        near = near_matches(name, candidates) if name else near_matches(type_name(wanted), known)
        notes = [flaw] if flaw else list(near_misses(parameter, definitions))
        raise NoSuchComponentError(wanted, name, candidates, near, notes)
