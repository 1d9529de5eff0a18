"""Assigns variables and command-line arguments to the properties of the models."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from app_framework.boot.config.env_files import EnvFile
from app_framework.boot.config.errors import ConfigProblem
from app_framework.boot.config.missing_starters import OWNERS, describe_unowned_variable
from app_framework.boot.config.property_source import (
    ConfigValue,
    KeyPath,
    PropertySource,
    by_variable,
    dotted,
    edit_distance,
    empty,
    from_python,
    merged,
    segments,
    spells,
    squashed,
    variable_name,
)
from app_framework.boot.config.shape import ANYTHING, Canonical, Shape, unknown_key
from app_framework.boot.config.text_values import text_value
from app_framework.boot.origin import Origin

JSON_VARIABLE = "APPLICATION_JSON"
COMMAND_LINE = Origin("command line")
_LINK = re.compile(r"(?:tcp|udp|sctp)://[\d.:a-fA-F\[\]]+:\d+")
_LINK_NAME = re.compile(r"_PORT(?:_\d+_(?:TCP|UDP|SCTP)(?:_(?:PROTO|PORT|ADDR))?)?|_SERVICE_(?:HOST|PORT(?:_\w+)?)")
Setting = tuple[KeyPath, ConfigValue]


@dataclass(frozen=True, slots=True)
class External:
    """The values from a set of variables or arguments."""

    source: PropertySource  # their values
    unknown: tuple[ConfigProblem, ...] = ()  # problems for unknown names that are similar to a known one
    unrelated: tuple[ConfigProblem, ...] = ()  # warnings for variables of missing starters, and of Kubernetes


def variables(
    environ: Mapping[str, str],
    prefix: str,
    below: ConfigValue,
    canonical: Canonical,
    file: EnvFile | None = None,
) -> External:
    """Return the variables that begin with `prefix` as a source.

    ``APP_NATS_CONNECT_TIMEOUT`` and ``APP_NATS_CONNECTTIMEOUT`` set ``nats.connect-timeout``. For keys of the section
    ``app``, the name of the section can be left out (``APP_NAME``). A name that resembles no setting, such as
    ``APP_ENV``, belongs to other code.

    Args:
        environ: the environment of the process.
        prefix: the prefix of our variables.
        below: the values of the sources with lower precedence, which define the keys of maps.
        canonical: has the shape, converts keys and collects problems.
        file: the file that contains the variables; None for those of the process.
    """

    def origin_of(name: str) -> Origin:
        return file.origins[name] if file is not None else Origin(f"environment variable {name}")

    settings: list[Setting] = []
    unknown: list[str] = []
    links = find_service_links(environ, prefix)
    environ = {name: value for name, value in environ.items() if name not in links}
    for name in sorted(environ):
        if not name.startswith(prefix) or name in (prefix, prefix + JSON_VARIABLE):
            continue
        place = variable_place(name.removeprefix(prefix), canonical.shape, below, environ[name])
        if place is None:
            unknown.append(name)
        else:
            settings.extend(_parse_setting(place, environ[name], origin_of(name), canonical))
    source_name = file.name if file is not None else "environment"
    source = PropertySource(source_name, _build_tree(settings, Origin(source_name), canonical))
    if not prefix or canonical.shape.open:
        return External(source)
    unowned = {name: key for name in unknown if (key := _find_unowned_key(name.removeprefix(prefix), canonical.shape))}
    problems = (
        _find_removed_variable(name, prefix, origin_of(name))
        or _describe_unknown_variable(name, near_variables(name, prefix, canonical.shape, below), origin_of(name))
        for name in unknown
        if name not in unowned
    )
    return External(
        source,
        tuple(filter(None, problems)),
        (
            *(describe_unowned_variable(name, key, origin_of(name)) for name, key in unowned.items()),
            *(
                _describe_service_link(name)
                for name in sorted(links)
                if name.endswith("_PORT") and _LINK.fullmatch(links[name])
            ),
        ),
    )


def resembles_setting(name: str, prefix: str, shape: Shape, below: ConfigValue) -> bool:
    """Return whether a variable sets a property, also one of a missing starter, or differs by a typo."""
    if not name.startswith(prefix):
        return False
    key = name.removeprefix(prefix)
    is_known = key == JSON_VARIABLE or variable_place(key, shape, below) or _find_unowned_key(key, shape)
    return bool(is_known or near_variables(name, prefix, shape, below))


def _find_unowned_key(name: str, root: Shape) -> str | None:
    """Return the section of a missing starter to which a variable belongs. Its name is given without the prefix."""
    key = max((key for key in OWNERS if _begins_with_key(name, key)), key=len, default=None)
    return key if key and root.at(segments(key)) is None else None


def _begins_with_key(name: str, key: str) -> bool:
    return re.match(re.sub("[-.]", "_*", key) + "(_|$)", name, re.IGNORECASE) is not None


def find_service_links(environ: Mapping[str, str], prefix: str) -> dict[str, str]:
    """Return the variables that Kubernetes sets for services whose names begin like ours.

    For a service called ``app-server`` it sets ``APP_SERVER_PORT=tcp://10.0.0.1:80`` and others beside it.
    """
    services = [
        name.removesuffix("_PORT")
        for name, value in environ.items()
        if name.startswith(prefix) and name.endswith("_PORT") and _LINK.fullmatch(value)
    ]
    return {
        name: value
        for name, value in environ.items()
        for service in services
        if name.startswith(service) and _LINK_NAME.fullmatch(name.removeprefix(service))
    }


def arguments(
    texts: Iterable[str], below: ConfigValue, canonical: Canonical, origin: Origin = COMMAND_LINE
) -> External:
    """Return arguments such as ``--server.port=0`` and ``--debug`` (which means true) as a source."""
    settings: list[Setting] = []
    unknown: list[ConfigProblem] = []
    for text in texts:
        key, equals, value = text.removeprefix("--").partition("=")
        if not text.startswith("--") or not key:
            unknown.append(_describe_bad_argument(text, origin))
        elif place := key_place(key, canonical.shape, below, value):
            settings.extend(_parse_setting(place, value if equals else "true", origin, canonical))
        else:
            unknown.append(_describe_unknown_property(key, canonical.shape, origin))
    return External(PropertySource(origin.source, _build_tree(settings, origin, canonical)), tuple(unknown))


def properties(values: Mapping[str, object], below: ConfigValue, canonical: Canonical, origin: Origin) -> External:
    """Return a mapping such as ``{"server.port": 0}`` as a source. Mappings may be nested."""
    settings: list[Setting] = []
    unknown: list[ConfigProblem] = []
    for key, value in values.items():
        place = key_place(key, canonical.shape, below)
        if place is None:
            unknown.append(_describe_unknown_property(key, canonical.shape, origin))
        elif isinstance(value, str):
            settings.extend(_parse_setting(place, value, origin, canonical))
        else:
            path, shape = place
            settings.append((path, canonical.value(from_python(value, origin), shape, path)))
    return External(PropertySource(origin.source, _build_tree(settings, origin, canonical)), tuple(unknown))


def _parse_setting(place: ShapedPath, text: str, origin: Origin, canonical: Canonical) -> Iterator[Setting]:
    path, shape = place
    with suppress(UnicodeError):  # in a locale without accents, Python leaves the bytes of UTF-8 undecoded
        text = text.encode(errors="surrogateescape").decode()
    try:
        value = text_value(text, shape, origin)
    except ValueError as error:
        message = f"the text for {dotted(path)} is neither a list nor a map: {error}"
        action = f"Correct the value of {dotted(path)}; quote it in YAML if it is text that begins with '[' or '{{'."
        canonical.problems.append(ConfigProblem("bad-value", message, origin, action=action, key=dotted(path)))
        return
    yield path, canonical.value(value, shape, path)


def _build_tree(settings: list[Setting], origin: Origin, canonical: Canonical) -> ConfigValue:
    """Return the map that contains all settings of one source."""
    return _build_branch(settings, (), origin, canonical) if settings else empty(origin)


def _build_branch(settings: list[Setting], path: KeyPath, origin: Origin, canonical: Canonical) -> ConfigValue:
    here = [value for rest, value in settings if not rest]
    groups: dict[str | int, list[Setting]] = {}
    for rest, value in settings:
        if rest:
            groups.setdefault(rest[0], []).append((rest[1:], value))
    if len(here) > 1 or (here and groups and not isinstance(here[0].value, dict)):
        canonical.problems.append(_set_twice(path, [value for _, value in settings]))
        return here[0]
    if here and not groups:
        return here[0]
    if all(isinstance(step, int) for step in groups):
        return _build_list(groups, path, canonical)
    first = here[0].origin if here else next(iter(groups.values()))[0][1].origin
    children = {str(step): _build_branch(group, (*path, step), origin, canonical) for step, group in groups.items()}
    branch = ConfigValue(children, first if path else origin, first if path else origin)
    return merged(here[0], branch) if here else branch


def _build_list(groups: dict[str | int, list[Setting]], path: KeyPath, canonical: Canonical) -> ConfigValue:
    """Return a list that is set item by item. The items must be numbered from 0 without gaps."""
    numbers = sorted(step for step in groups if isinstance(step, int))
    items = [_build_branch(groups[number], (*path, number), COMMAND_LINE, canonical) for number in numbers]
    if numbers != list(range(len(numbers))):
        missing = next(at for at in range(len(numbers)) if at not in groups)
        message = f"item {missing} of {dotted(path)} is not set, but item {numbers[-1]} is"
        action = f"Number the items of {dotted(path)} from 0 without a gap."
        canonical.problems.append(
            ConfigProblem("missing-item", message, items[-1].origin, action=action, key=dotted(path))
        )
    return ConfigValue(items, items[0].origin, items[0].origin)


def _set_twice(path: KeyPath, values: list[ConfigValue]) -> ConfigProblem:
    origins = list(dict.fromkeys(str(value.origin) for value in values))
    names = " and ".join(origin.removeprefix("environment variable ") for origin in origins)
    message = f"{dotted(path)} is set twice, by {names}" if len(origins) > 1 else f"{dotted(path)} is set twice"
    return ConfigProblem(
        "set-twice", message, values[0].origin, action=f"Keep one of them for {dotted(path)}.", key=dotted(path)
    )


def _describe_unknown_property(key: str, root: Shape, origin: Origin) -> ConfigProblem:
    """Return the problem for a dotted key, naming its first unknown part."""
    shape = root
    parts = segments(key)
    path: KeyPath = ()
    for part in parts:
        name = shape.field_named(part) or (part if shape.values else None)
        inner = shape.child(name) if name else None
        if name is None or inner is None:
            return unknown_key(part, shape, path, origin, root, [".".join(parts[len(path) + 1 :])])
        shape = inner
        path = (*path, name)
    return unknown_key(parts[-1], shape, path[:-1], origin, root)


def _describe_bad_argument(text: str, origin: Origin) -> ConfigProblem:
    message = f"argument '{text.partition('=')[0]}' is not a setting"
    return ConfigProblem("bad-argument", message, origin, action="Write settings as --key=value.")


def _describe_service_link(name: str) -> ConfigProblem:
    action = "Rename the service, or set enableServiceLinks: false in its pods, if the variable is to be used."
    message = "Kubernetes sets it for a service of this name; it is ignored"
    return ConfigProblem("service-link", message, Origin(f"environment variable {name}"), action=action)


def _find_removed_variable(name: str, prefix: str, origin: Origin) -> ConfigProblem | None:
    from app_framework._internal.foreign_names import REMOVED_SETTINGS

    for key, advice in REMOVED_SETTINGS.items():
        if _begins_with_key(name.removeprefix(prefix), key):
            return ConfigProblem(
                "unknown-key", f"{name} sets {key}, which no longer exists", origin, (), advice, key=key
            )
    return None


def _describe_unknown_variable(name: str, near: tuple[str, ...], origin: Origin) -> ConfigProblem | None:
    if not near:  # it belongs to other code
        return None
    in_file = origin.line is not None
    remove = "remove" if in_file else "unset"
    action = f"Rename it to {near[0]}, or {remove} {name}."
    message = f"no property has the name {name}" if in_file else "no property has this name"
    return ConfigProblem("unknown-variable", message, origin, near, action)


_INDEX_DIGITS_MAX = 4
_KNOWN_MAX = 20_000
_DEPTH_MAX = 10
_PARTS_MAX = 20  # the number of interpretations doubles with every part that may be a key of a map
_SHORTCUT = "app"

ShapedPath = tuple[KeyPath, Shape]
"""An exact path, and the shape at that path."""


def variable_place(name: str, shape: Shape, below: ConfigValue, text: str = "{}") -> ShapedPath | None:
    """Return the place that a variable sets: as a full path, or else within the section ``app``.

    Args:
        name: the variable without its prefix.
        shape: the combined shape of the models.
        below: the values of the sources with lower precedence, which define the keys of maps.
        text: the content of the variable. Only text like ``{a: 1}`` creates a new entry in a map of models.
    """
    tokens = tuple(name.split("_"))
    if len(tokens) > _PARTS_MAX:
        return None
    whole = _is_whole(text)
    found = next(_find_variable_places(tokens, shape, below, whole), None)
    own = shape.fields.get(_SHORTCUT)
    if found is None and own is not None:
        for path, target in _find_variable_places(tokens, own, below.at(_SHORTCUT), whole):
            return (_SHORTCUT, *path), target
    return found


def _find_variable_places(
    tokens: tuple[str, ...], shape: Shape, below: ConfigValue | None, whole: bool
) -> Iterator[ShapedPath]:
    """Yield every interpretation of the tokens within the shape, the longest names first."""
    if not tokens:
        yield (), shape
        return
    for count, name in _match_names(tokens, shape.by_variable):
        yield from _prepend_step(
            name, _find_variable_places(tokens[count:], shape.fields[name], _at(below, name), whole)
        )
    if shape.items is not None and (index := _index(tokens[0])) is not None:
        yield from _prepend_step(index, _find_variable_places(tokens[1:], shape.items, None, whole))
    if shape.values is not None:
        known = [*(below.children if below else ()), *(shape.keys.choices if shape.keys else ())]
        for count, key in _match_names(tokens, by_variable(known)):
            yield from _prepend_step(key, _find_variable_places(tokens[count:], shape.values, _at(below, key), whole))
        for count in _list_new_key_lengths(len(tokens), shape.values, whole):
            key = "_".join(tokens[:count]).lower()
            yield from _prepend_step(key, _find_variable_places(tokens[count:], shape.values, None, whole))


def _match_names(tokens: tuple[str, ...], names: Mapping[str, Sequence[str]]) -> Iterator[tuple[int, str]]:
    """Yield the names that the first tokens spell, with the number of tokens used, the longest first."""
    for count in range(len(tokens), 0, -1):
        for name in names.get("".join(tokens[:count]), ()):
            if spells(tokens[:count], name):
                yield count, name


def key_place(key: str, shape: Shape, below: ConfigValue, text: str = "{}") -> ShapedPath | None:
    """Return the place that a dotted key sets, or None if the models have no such place."""
    parts = segments(key)
    return next(_find_key_places(parts, shape, below, _is_whole(text)), None) if len(parts) <= _PARTS_MAX else None


def find_path(key: str, shape: Shape, below: ConfigValue) -> KeyPath | None:
    """Return the exact path for a dotted key, or None if the models have no such place."""
    place = key_place(key, shape, below)
    return place[0] if place else None


def _find_key_places(
    parts: tuple[str, ...], shape: Shape, below: ConfigValue | None, whole: bool
) -> Iterator[ShapedPath]:
    """Yield every interpretation of the parts of a dotted key. Keys of maps may contain dots themselves."""
    if not parts:
        yield (), shape
        return
    name = shape.field_named(parts[0])
    if name is not None:
        yield from _prepend_step(name, _find_key_places(parts[1:], shape.fields[name], _at(below, name), whole))
    if shape.items is not None and (index := _index(parts[0])) is not None:
        yield from _prepend_step(index, _find_key_places(parts[1:], shape.items, None, whole))
    if shape.values is not None:
        existing = below.children if below else {}
        for count in range(len(parts), 0, -1):
            if (key := ".".join(parts[:count])) in existing:
                yield from _prepend_step(key, _find_key_places(parts[count:], shape.values, _at(below, key), whole))
        for count in _list_new_key_lengths(len(parts), shape.values, whole):
            key = ".".join(parts[:count])
            yield from _prepend_step(key, _find_key_places(parts[count:], shape.values, None, whole))
    elif shape.takes_other_keys and name is None:
        yield parts, ANYTHING


def _list_new_key_lengths(parts: int, values: Shape, whole: bool) -> range:
    """Return how many parts a new key may have: all of them only if the text is a complete entry of the map."""
    return range(1, parts + 1 if whole or not values.has_fields or values.scalars or values.anything else parts)


def _is_whole(text: str) -> bool:
    return text.lstrip().startswith(("{", "${"))


def _prepend_step(step: str | int, places: Iterable[ShapedPath]) -> Iterator[ShapedPath]:
    for path, shape in places:
        yield (step, *path), shape


def _at(value: ConfigValue | None, key: str) -> ConfigValue | None:
    return value.at(key) if value else None


def _index(token: str) -> int | None:
    return int(token) if token.isdecimal() and len(token) <= _INDEX_DIGITS_MAX else None


def near_variables(name: str, prefix: str, shape: Shape, below: ConfigValue) -> tuple[str, ...]:
    """Return known variables that differ from `name` by a typo, the most similar first."""
    word = squashed(name.removeprefix(prefix))
    if len(word) < 4:
        slips = 0
    elif len(word) < 8:
        slips = 1
    else:
        slips = 2
    tokens = {token.lower() for token in name.removeprefix(prefix).split("_") if token}
    nearest: dict[str, int] = {}
    for path in known_paths(shape, below, tokens):
        spellings = (path, path[1:]) if path[0] == _SHORTCUT else (path,)
        for known in spellings:
            distance = edit_distance(word, squashed("".join(map(str, known))), slips)
            if known and distance <= slips:
                nearest[variable_name(known, prefix)] = distance
    return tuple(sorted(nearest, key=lambda variable: (nearest[variable], variable)))[:3]


def known_paths(shape: Shape, below: ConfigValue | None, keys: Iterable[str] = ()) -> Iterator[KeyPath]:
    """Yield the paths that can be set, up to a limit. For maps, these are the existing keys and those in `keys`."""
    extra = tuple(keys)
    waiting: deque[tuple[KeyPath, Shape, ConfigValue | None]] = deque([((), shape, below)])
    for _ in range(_KNOWN_MAX):
        if not waiting:
            return
        path, here, value = waiting.popleft()
        if path:
            yield path
        if len(path) < _DEPTH_MAX:
            waiting.extend(((*path, key), child, _at(value, key)) for key, child in here.fields.items())
            if here.items is not None and here.items.has_fields:
                waiting.extend(((*path, int(key)), here.items, None) for key in extra if _index(key) is not None)
            if here.values is not None:
                names = dict.fromkeys((*(value.children if value else ()), *extra))
                waiting.extend(((*path, key), here.values, _at(value, key)) for key in names)
