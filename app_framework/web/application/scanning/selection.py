"""Selects what is served by itself, among the routers and applications that were only found in modules."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from starlette.middleware import Middleware

from app_framework.boot.inspection.own_code import Home
from app_framework.web.application.inclusions.calls import Findings
from app_framework.web.application.inclusions.tracing import find_uses
from app_framework.web.application.inclusions.work import TooManyStepsError
from app_framework.web.application.parts import find_nested, is_application, is_served, list_parts
from app_framework.web.application.scanning import doubts
from app_framework.web.application.scanning.additions import check_additions
from app_framework.web.application.scanning.project_code import ProjectCode


class Selection:
    """Decides about the objects that were found in scanned and listed modules.

    Args:
        found: these objects, without those that are also chosen.
        chosen: the objects that `sources` lists directly, or that beans provide.
        sources: the sources of the application.
        home: the module of the application.

    Attributes:
        not_served: the found objects that are not served by themselves.
        warnings: sentences about what the scan serves beyond the author's own application.

    Raises:
        UndecidedRoutesError: if the source code does not decide about one, or a guard or a switch may be bypassed.
    """

    def __init__(
        self, found: Sequence[object], chosen: Sequence[object], sources: Sequence[object], home: Home | None
    ) -> None:
        is_chosen = any(map(is_application, (*chosen, *list_parts(chosen))))  # the author has said which one is served
        self._code = ProjectCode(sources, home, has_application=is_chosen or any(map(is_application, found)))
        nested = find_nested([*found, *chosen])
        candidates = [target for target in found if id(target) not in nested and not self._code.is_excluded(target)]
        roots = [target for target in candidates if not (is_chosen and is_application(target))]
        try:
            self._findings = find_uses(self._code.files, found) if candidates else Findings()
        except TooManyStepsError as error:
            if not is_chosen or any(isinstance(target, Middleware) for target in roots):  # middleware may be a login
                raise doubts.explain_limit(error, roots, self._code) from None
            self._findings = Findings(limit=str(error))
            roots = []
        doubts.check_other_programs(roots, self._findings, self._code)
        roots = [target for target in roots if not self._findings.find_certain_use(target)]
        doubts.check_decided(roots, self._findings, self._code)
        self.warnings = check_additions(roots, chosen, self._code)
        self._has_application = is_chosen or any(map(is_application, roots))
        served = set(map(id, roots))
        self._left_out = [target for target in candidates if id(target) not in served]
        self.not_served = [target for target in found if id(target) not in served]

    def describe_left_out(self, reached: set[int]) -> Iterator[tuple[int, str]]:
        """Yield a level and a message for each object that is served nowhere.

        Args:
            reached: the `id` of all that is served, at any depth.
        """
        for target in self._left_out:
            if not is_served(target, reached):
                yield doubts.explain_left_out(target, self._findings, self._code, has_application=self._has_application)
