"""Refuses the start where the source code does not decide what is served, and explains what is left out."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence

from app_framework.boot.config.errors import offer_to_ignore
from app_framework.boot.origin import locate_line
from app_framework.web.application.inclusions.calls import Effect, Findings, Place, Use
from app_framework.web.application.parts import is_application, list_parts, list_wrapped
from app_framework.web.application.scanning.additions import write_exclusions
from app_framework.web.application.scanning.project_code import ProjectCode
from app_framework.web.errors import UndecidedRoutesError

# Nothing that is listed is checked again, so the advice must not lead to an object that lacks a guard.
_WHOLE_APPLICATION = "Take the object that your server runs, with all its guards, such as create_app() or Login(api)."


def check_other_programs(roots: Sequence[object], findings: Findings, code: ProjectCode) -> None:
    """Refuse the routers that only the application of a file beside the scanned packages includes."""
    creations = [place for place in findings.unrun_creations if code.is_other_program(place.file)]
    if not (creations and code.scans):
        return
    lines: list[str] = []
    modules: list[str] = []
    for target in roots:
        uses = [use for use in findings.list_uses(target) if use.effect.is_certain]
        if uses and all(code.is_other_program(use.place.file) for use in uses):
            lines.append(f"  {code.name(target)}: {_describe_use(uses[0])}")
            modules.append(code.name_module(target))
    if lines:
        program = creations[0].file.name
        description = (
            f"The module {program} creates an application ({_locate(creations[0])}), but nothing imports it. The scan "
            "has found these without that application and its guards:"
        )
        raise UndecidedRoutesError(
            "\n".join([description, *lines]),
            f"Import the application from {program}, and list it in Application(sources=[…]). {_WHOLE_APPLICATION} "
            "To serve the routers without the guards and the prefix of that application, list them instead. If they "
            f"are not meant to be served, leave out their modules with {write_exclusions(modules)}.",
        )


def check_decided(roots: Sequence[object], findings: Findings, code: ProjectCode) -> None:
    """Refuse the objects that may be meant for another port, or to be served only behind a guard."""
    applications = [target for target in roots if is_application(target)]
    if len(applications) > 1:
        raise UndecidedRoutesError(
            f"The modules have several root applications: {', '.join(map(code.name, applications))}. One of them may "
            "be meant for another port.",
            f"List each one that this node serves in Application(sources=[…]). {_WHOLE_APPLICATION} Or leave out the "
            "modules of the others with scan_exclude=[…].",
        )
    first_uses = [(target, next(_list_doubts(target, findings, code), None)) for target in roots]
    doubts = [(target, use) for target, use in first_uses if use is not None]
    if doubts:
        lines = [f"  {code.name(target)}: {_describe_use(use)}" for target, use in doubts]
        may_lack_guard = any(use.effect is Effect.GUARDS for _, use in doubts)
        raise UndecidedRoutesError(
            "\n".join(["It cannot be decided whether these are meant to be served by themselves:", *lines]),
            _advise_listing([target for target, _ in doubts], may_lack_guard=may_lack_guard),
        )
    for application in applications:
        if not code.list_listed_modules(application):
            _check_only_application(application, findings, code)


def _list_doubts(target: object, findings: Findings, code: ProjectCode) -> Iterator[Use]:
    uses = [use for layer in (target, *list_wrapped(target)) for use in findings.list_uses(layer)]
    if is_application(target):
        inner = (use for part in list_parts([target]) for use in findings.list_uses(part))
        uses += [use for use in inner if use.effect is Effect.GUARDS]
    for use in uses:
        if use.effect is Effect.GUARDS and code.excludes(use.place.file):
            # Excluding a module for development must end the doubt. Excluding the one that adds the login must not.
            if any("middleware" in word for word in use.place.file.list_words(use.place.line, use.place.line)):
                yield use
        elif not use.effect.is_certain:
            yield use


def _check_only_application(application: object, findings: Findings, code: ProjectCode) -> None:
    """Refuse a scanned application if the project has another one that does not exist yet."""
    others = [place for place in findings.unrun_creations if not code.excludes(place.file)]
    if others:
        description = (
            f"The scan has found the application {code.name(application)}, but code that has not run creates another "
            "one. One of them may be meant for another port, or for tests:"
        )
        lines = dict.fromkeys(f"  {_name_code(place)} ({_locate(place)})" for place in others)
        raise UndecidedRoutesError(
            "\n".join([description, *lines]),
            f"List the one that this node serves in Application(sources=[…]). {_WHOLE_APPLICATION} Or leave out the "
            "module of the other with scan_exclude=[…].",
        )


def explain_limit(error: Exception, roots: Sequence[object], code: ProjectCode) -> UndecidedRoutesError:
    """Return the error for source code that is too large to be followed."""
    description = (
        f"Following routers through the source code takes {error}, which is the limit. So it cannot be decided "
        "whether these are meant to be served by themselves:"
    )
    return UndecidedRoutesError(
        "\n".join([description, *(f"  {code.name(target)}" for target in roots)]),
        _advise_listing(roots),
    )


def _advise_listing(undecided: Sequence[object], *, may_lack_guard: bool = False) -> str:
    """Return the fixes for some objects. The first keeps both their routes and their guards."""
    fixes = [f"List your application in Application(sources=[…]). {_WHOLE_APPLICATION}"]
    if may_lack_guard:
        # The object is the same with and without that guard, so naming the object is not enough.
        fixes.append(
            "Listing alone adds no guard, so every line that adds one must run first: import its module, call its "
            'function, or move it out of `if __name__ == "__main__"`.'
        )
    if not all(map(is_application, undecided)):
        fixes.append(
            "Include the routers in it with include_router(…). To serve a router without the guards and the prefix of "
            "an application, list the router itself."
        )
    return " ".join([*fixes, "Leave out the modules of what is not meant to be served with scan_exclude=[…]."])


def explain_left_out(
    target: object, findings: Findings, code: ProjectCode, *, has_application: bool
) -> tuple[int, str]:
    """Return the level and the message for an object that is served nowhere."""
    name = code.name(target)
    use = findings.find_certain_use(target)
    level = logging.WARNING
    if use is None and is_application(target):
        reason = (
            "`sources` or a bean has another application. If it wraps that one, list it instead. If it is for "
            f"development or tests, leave it out with {write_exclusions([code.name_module(target)])}. To serve both, "
            "each with only its own guards, add it to `sources`"
        )
    elif use is None:
        reason = (
            f"the analysis of the source code gave up after {findings.limit}. Include it in the application or list "
            f"it in `sources`, or leave it out with {write_exclusions([code.name_module(target)])}"
        )
    else:
        reason = f"{_describe_use(use)}, and that line has not added it to a served application"
        factories = [place for place in findings.unrun_creations if place.code is use.place.code]
        if use.place.is_conditional or (has_application and use.place.code in findings.running):
            level = logging.INFO  # it is switched off
        elif factories and use.place.code is not None and use.place.code.name:
            reason += (
                ". List the application that your server runs in `sources`, with all its guards. If the server calls "
                f"this factory without arguments, and adds nothing, that is sources=[{use.place.code.name}()]"
            )
        elif not has_application:
            reason += ". List the application with that line in `sources`, as your server runs it, with all its guards"
    return level, f"{name} is not served, because {reason}. {offer_to_ignore(name)}"


def _describe_use(use: Use) -> str:
    place = locate_line(str(use.place.file.path), use.place.line)
    if use.effect is Effect.GUARDS:
        return f"{place}, in {_name_code(use.place)}, {use.effect.value} it"
    return f"{place.source if use.effect is Effect.UNREADABLE else place} {use.effect.value} it"


def _name_code(place: Place) -> str:
    return f"{place.file.name}.{place.code.name}()" if place.code and place.code.name else place.file.name


def _locate(place: Place) -> str:
    return str(locate_line(str(place.file.path), place.line))
