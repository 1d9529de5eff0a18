"""Finds settings that were written or chosen, but that nothing reads."""

from __future__ import annotations

import contextlib
import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from app_framework.boot.config.env_files import read_env_files
from app_framework.boot.config.errors import ConfigProblem, offer_to_ignore
from app_framework.boot.config.external import find_service_links, resembles_setting, variable_place
from app_framework.boot.config.files import Gathered, list_profile_names
from app_framework.boot.config.property_source import ConfigValue, PropertySource, dotted
from app_framework.boot.config.shape import Shape
from app_framework.boot.origin import Origin
from app_framework.errors import near_matches

_ENV_FILE = ".env"
_FILE_STEM = "application"
_FILE_NAME = re.compile(rf"{_FILE_STEM}(-.+)?\.ya?ml")


def find_unknown_profiles(
    gathered: Gathered, values: ConfigValue, expressions: Iterable[str]
) -> Iterator[ConfigProblem]:
    """Yield the active profiles that no file, no group and none of the `expressions` of conditions knows."""
    if not gathered.profiles.active:
        return
    groups = values.find(("app", "profiles", "group"))
    known = {"default", *(groups.children if groups else ())}
    known.update(
        name for expression in (*gathered.activations, *expressions) for name in list_profile_names(expression)
    )
    known.update(name for name, _ in _list_variants(gathered))
    written = values.find(("app", "profiles"))
    for name in (profile for profile in gathered.profiles.active if profile not in known):
        leaves = written.leaves() if written else ()
        origin = next((leaf.origin for _, leaf in leaves if name in list_profile_names(str(leaf.value))), None)
        yield ConfigProblem(
            "unknown-profile",
            f"the active profile {name} has no effect, because no file and no condition knows it",
            origin,
            near_matches(name, known),
            f"Correct its name, or create application-{name}.yml. {offer_to_ignore(f'profile {name}')}.",
        )


def find_unread_env_file(
    gathered: Gathered, shape: Shape, values: ConfigValue, sources: Sequence[PropertySource], texts: Iterable[str]
) -> Iterator[ConfigProblem]:
    """Yield the `.env` file of the working folder, if it has settings of ours that nothing has loaded.

    Its other variables belong to other code. The arguments are those of `find_unprefixed_variables`.
    """
    if gathered.env_files:
        return
    for file in read_env_files([f"optional:{_ENV_FILE}"], Origin(_ENV_FILE), gathered.directory, gathered.environ):
        placeholders = _list_placeholders(gathered, sources, texts)
        of_pydantic = set(_list_pydantic_variables())
        for name in file.values:
            if name in gathered.environ:
                continue
            is_setting = name.upper() not in of_pydantic and (
                resembles_setting(name, gathered.prefix, shape, values) or _find_key(name, shape, values)
            )
            if is_setting or name in placeholders:
                yield ConfigProblem(
                    "unread-env-file",
                    f"this file is not read by the framework, so its settings do not get {name}",
                    file.origins[name],
                    action=f"Start with --env-file {_ENV_FILE}, or set {gathered.prefix}ENV_FILE={_ENV_FILE}. "
                    f"{offer_to_ignore(_ENV_FILE)}.",
                )
                break


def _list_pydantic_variables() -> Iterator[str]:
    """Yield the variables that classes of pydantic-settings read from a file, such as `APP_NAME` for `app_name`."""
    base = getattr(sys.modules.get("pydantic_settings"), "BaseSettings", None)
    waiting = [] if base is None else base.__subclasses__()
    while waiting:
        cls = waiting.pop()
        waiting += cls.__subclasses__()
        if cls.model_config.get("env_file"):
            for name, field in cls.model_fields.items():
                alias = field.validation_alias
                yield (alias if isinstance(alias, str) else cls.model_config.get("env_prefix", "") + name).upper()


def find_files_in_packages(gathered: Gathered, folders: Iterable[Path]) -> Iterator[ConfigProblem]:
    """Yield the configuration files in some folders of packages, where they are not looked for."""
    searched = {stem.parent.resolve() for stem in gathered.stems if stem.stem == _FILE_STEM}
    read = {path.resolve() for path in (*gathered.stems, *(path for _, path in _list_variants(gathered)))}
    places = (package / below for package in folders for below in ("", "config", "resources"))
    for folder in dict.fromkeys(places):
        for path in sorted(folder.glob(f"{_FILE_STEM}*.y*ml")):
            if _FILE_NAME.fullmatch(path.name) and path.resolve() not in read and folder.resolve() not in searched:
                shown = path.relative_to(gathered.directory) if path.is_relative_to(gathered.directory) else path
                yield ConfigProblem(
                    "unread-file",
                    f"{shown.as_posix()} is not read, because it is inside a package",
                    None,
                    action="Move it beside the module that creates the Application, or name its folder in "
                    f"Application(directory=…). {offer_to_ignore(shown.as_posix())}.",
                )


def find_properties_files(gathered: Gathered) -> Iterator[ConfigProblem]:
    """Yield the files in Spring's other format that stand where YAML files are looked for."""
    for stem in dict.fromkeys(stem.with_suffix("") for stem in gathered.stems):
        for path in sorted(stem.parent.glob("*.properties")):
            if f"{path.stem}-".startswith(f"{stem.name}-"):
                shown = path.relative_to(gathered.directory) if path.is_relative_to(gathered.directory) else path
                yield ConfigProblem(
                    "unread-properties-file",
                    f"{shown.as_posix()} is not read, because configuration files are YAML",
                    None,
                    action=f"Move its settings to {path.stem}.yml, where a line reads `server.port: 8080`. "
                    f"{offer_to_ignore(path.name)}.",
                )


def find_unprefixed_variables(
    gathered: Gathered, shape: Shape, values: ConfigValue, sources: Sequence[PropertySource], texts: Iterable[str]
) -> Iterator[ConfigProblem]:
    """Yield the variables that would set a property if they had the prefix, and that no placeholder reads.

    Args:
        gathered: the variables.
        shape: the combined shape of the models.
        values: the effective values.
        sources: the sources with their placeholders.
        texts: further texts with placeholders.
    """
    environ = gathered.environ
    prefix = gathered.prefix
    names = (name for name in environ if "_" in name and name.isupper() and not name.startswith(prefix))
    paths = {name: path for name in names if prefix + name not in environ and (path := _find_key(name, shape, values))}
    paths |= {name: key for name in environ if name.startswith("SPRING_") and (key := _find_our_key(name))}
    if not paths:
        return
    used = {*_list_placeholders(gathered, sources, texts), *find_service_links(environ, "")}
    origins = {name: origin for file in gathered.env_files for name, origin in file.origins.items()}
    for name in sorted(paths.keys() - used):
        prefixed = paths[name].removeprefix("app.").upper().replace(".", "_").replace("-", "_")
        yield ConfigProblem(
            "unprefixed-variable",
            f"{name} does not set {paths[name]}, because only variables that begin with {prefix} are settings",
            origins.get(name, Origin(f"environment variable {name}")),
            action=f"Rename it to {prefix}{prefixed if name.startswith('SPRING_') else name}. {offer_to_ignore(name)}.",
        )


def _list_placeholders(gathered: Gathered, sources: Sequence[PropertySource], texts: Iterable[str]) -> set[str]:
    """Return the names that the placeholders of the configuration and of further texts read."""
    leaves = (str(leaf.value) for source in sources for _, leaf in source.root.leaves())
    return set(re.findall(r"\$\{\s*(\w+)", " ".join([*texts, *leaves, *_read_files(gathered)])))


def _find_key(name: str, shape: Shape, values: ConfigValue) -> str:
    """Return the key that a variable spells. A name such as `DATA_DIR` or `INFO_PATH` is too common to be meant."""
    place = variable_place(name, shape, values, text="")
    if place is None or len(path := place[0]) < 2 or path[0] == "app" or place[1].has_fields:
        return ""
    return dotted(path) if path[1] in shape.fields[str(path[0])].fields else ""


def _find_our_key(name: str) -> str:
    """Return our key for a variable of Spring Boot."""
    from app_framework._internal.foreign_names import find_setting

    return find_setting(name.lower().replace("_", "."))


def _list_variants(gathered: Gathered) -> Iterator[tuple[str, Path]]:
    """Yield the files of all profiles, active or not, each with the name of its profile."""
    for stem in gathered.stems:
        for path in stem.parent.glob(f"{stem.stem}-*{stem.suffix}"):
            yield path.stem.removeprefix(f"{stem.stem}-"), path


def _read_files(gathered: Gathered) -> Iterator[str]:
    """Yield the texts of the configuration files, in which another profile may have a placeholder."""
    for path in (*gathered.stems, *(path for _, path in _list_variants(gathered))):
        with contextlib.suppress(OSError):  # most of the stems do not exist
            yield path.read_text(encoding="utf-8", errors="replace")
