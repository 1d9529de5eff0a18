"""First step of loading: reads files, variables and arguments while only the framework's own section is known.

The files are read twice: first to find the active profiles, then with these profiles.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework.boot.config import external
from app_framework.boot.config.app_properties import OWN_MODELS
from app_framework.boot.config.env_files import EnvFile, read_env_files
from app_framework.boot.config.errors import ConfigProblem
from app_framework.boot.config.external import find_path
from app_framework.boot.config.masking import is_secret_name
from app_framework.boot.config.placeholders import Placeholders
from app_framework.boot.config.property_source import ConfigValue, KeyPath, PropertySource, empty, merged
from app_framework.boot.config.shape import Canonical, shape_of_models
from app_framework.boot.origin import Origin

if TYPE_CHECKING:
    from app_framework.boot.config.yaml_source import YamlText
from app_framework.errors import UserError, near_matches, plain_words

INLINE = "<inline>"
TEST_PROPERTIES = Origin("test properties")


_PROFILE = re.compile(r"[\w.+@-]+\Z")
_TOKEN = re.compile(r"\s*([&|!()]|[\w.+@-]+)")


class ProfileSyntaxError(UserError, ValueError):
    """Raised when a profile expression cannot be read."""


def is_profile_name(name: str) -> bool:
    """Return whether `name` is a valid profile name: letters, digits and ``- _ . + @``."""
    return _PROFILE.match(name) is not None


def list_profile_names(expression: str) -> list[str]:
    """Return the profiles that an expression or a list with commas names."""
    return [token for token in _TOKEN.findall(expression) if is_profile_name(token)]


@dataclass(frozen=True, slots=True)
class Profiles:
    """The profiles of one application."""

    active: tuple[str, ...] = ()  # the activated profiles. Later ones override earlier ones.
    default: tuple[str, ...] = ("default",)  # the profiles that apply while none is active

    @property
    def accepted(self) -> tuple[str, ...]:
        """The profiles that apply: the active ones, or the default ones if none is active."""
        return self.active or self.default

    def accepts(self, expression: str) -> bool:
        """Return whether the profiles satisfy an expression such as ``prod & (us | eu) & !test``.

        Raises:
            ProfileSyntaxError: if the expression cannot be read.

        >>> Profiles(("prod", "eu")).accepts("prod & (us | eu) & !test")
        True
        """
        return _Expression(expression, self.accepted).result()


def expanded(names: Iterable[str], groups: Mapping[str, Sequence[str]]) -> tuple[str, ...]:
    """Return `names`, each followed by the members of its group, without duplicates.

    >>> expanded(["prod"], {"prod": ["db", "mq"], "mq": ["nats"]})
    ('prod', 'db', 'mq', 'nats')
    """
    found: dict[str, None] = {}

    def visit(name: str) -> None:
        if name not in found:
            found[name] = None
            for member in groups.get(name, ()):
                visit(member)

    for name in names:
        visit(name)
    return tuple(found)


class _Expression:
    """A recursive descent parser for one expression. It reads every part, even if the result is known already."""

    def __init__(self, text: str, accepted: Sequence[str]) -> None:
        self._text = text
        self._accepted = accepted
        self._tokens = self._split(text)

    def result(self) -> bool:
        value = self._chain()
        if self._tokens:
            raise self._error(f"'{self._tokens[0]}' was not expected")
        return value

    def _chain(self) -> bool:
        """Read terms joined by one operator. Mixing operators requires parentheses."""
        value = self._term()
        operator = ""
        while self._tokens and self._tokens[0] in "&|":
            found = self._tokens.pop(0)
            if operator and found != operator:
                raise self._error("'&' and '|' need parentheses when mixed")
            operator = found
            term = self._term()
            value = (value and term) if operator == "&" else (value or term)
        return value

    def _term(self) -> bool:
        word = self._tokens.pop(0) if self._tokens else ""
        if word == "!":
            return not self._term()
        if word == "(":
            value = self._chain()
            if not self._tokens or self._tokens.pop(0) != ")":
                raise self._error("a ')' is missing")
            return value
        if not is_profile_name(word):
            raise self._error(f"a profile was expected{f' before {word!r}' if word else ' at the end'}")
        return word in self._accepted

    def _split(self, text: str) -> list[str]:
        tokens = []
        at = 0
        text = text.rstrip()
        while at < len(text):
            found = _TOKEN.match(text, at)
            if not found:
                raise self._error(f"'{text[at:].strip()[0]}' was not expected")
            tokens.append(found[1])
            at = found.end()
        return tokens

    def _error(self, reason: str) -> ProfileSyntaxError:
        return ProfileSyntaxError(f"profile expression '{self._text}' cannot be read: {reason}")


@dataclass(frozen=True, slots=True, repr=False)
class Gathered:
    """The result of the first step. Variables and arguments stay text until the models are known."""

    directory: Path  # the working folder
    environ: Mapping[str, str]  # all environment variables, including those of ``.env`` files
    prefix: str  # the prefix of our environment variables
    arguments: tuple[str, ...]  # settings of the command line
    properties: Mapping[str, object]  # settings for tests
    json: PropertySource | None = None  # the content of ``APP_APPLICATION_JSON``
    files: tuple[PropertySource, ...] = ()  # the documents that are used, the lowest precedence first
    profiles: Profiles = field(default_factory=Profiles)  # the active and the default profiles
    problems: tuple[ConfigProblem, ...] = ()  # the errors found so far
    # Random values that were generated for placeholders.
    drawn: dict[tuple[KeyPath, str], str] = field(default_factory=dict)
    env_files: tuple[EnvFile, ...] = ()  # the ``.env`` files, the lowest precedence first
    stems: tuple[Path, ...] = ()  # the files that can have a variant for each profile
    activations: tuple[str, ...] = ()  # the profile expressions of all documents, also of unused ones

    def above_files(self, below: ConfigValue, canonical: Canonical) -> Iterator[external.External]:
        """Yield the sources that override files, the lowest precedence first. Each is read with the values below it."""
        from_files: dict[str, str] = {}
        for file in self.env_files:
            from_files |= file.values
            found = external.variables(file.values, self.prefix, below, canonical, file)
            yield found
            below = merged(below, found.source.root)
        own = {name: value for name, value in self.environ.items() if from_files.get(name) != value}
        found = external.variables(own, self.prefix, below, canonical)
        yield found
        below = merged(below, found.source.root)
        if self.json:
            found = external.External(PropertySource(self.json.name, canonical.root(self.json.root)))
            yield found
            below = merged(below, found.source.root)
        if self.arguments:
            found = external.arguments(self.arguments, below, canonical)
            yield found
            below = merged(below, found.source.root)
        if self.properties:
            yield external.properties(self.properties, below, canonical, TEST_PROPERTIES)


def gather(
    *,
    directory: Path,
    packaged: Path | None,
    config: Path | None,
    profiles: Sequence[str],
    environ: Mapping[str, str],
    arguments: tuple[str, ...],
    properties: Mapping[str, object],
    inline: str | None,
    prefix: str,
) -> Gathered:
    """Read every source of settings. See `Environment.load`."""
    env_files = _read_env_files(Gathered(directory, environ, prefix, arguments, properties))
    for file in reversed(env_files):
        environ = {**file.values, **environ}
    json, problems = _read_application_json(environ, prefix)
    start = Gathered(directory, environ, prefix, arguments, properties, json, env_files=env_files)
    problems = (*(problem for file in env_files for problem in file.problems), *problems)
    return _FirstPass(start, packaged, config, tuple(profiles), inline).run(problems)


def _read_env_files(start: Gathered) -> tuple[EnvFile, ...]:
    """Read the files that ``app.env-file`` names on the command line or in the variables of the process."""
    above = empty(Origin(""))
    for file in start.above_files(above, Canonical(shape_of_models(OWN_MODELS, open_root=True))):
        above = merged(above, file.source.root)
    named = above.find(("app", "env-file"))
    if named is None:
        return ()
    names = named.value if isinstance(named.value, list) else str(named.text or named.value or "").split(",")
    texts = (str(name.value if isinstance(name, ConfigValue) else name).strip() for name in names)
    return tuple(read_env_files(filter(None, texts), named.origin, start.directory, start.environ))


def _read_application_json(
    environ: Mapping[str, str], prefix: str
) -> tuple[PropertySource | None, tuple[ConfigProblem, ...]]:
    name = prefix + external.JSON_VARIABLE
    if not environ.get(name, "").strip():
        return None, ()
    source = f"environment variable {name}"
    text = _read_yaml(environ[name], source)
    root = empty(Origin(source))
    for document in text.documents:
        root = merged(root, document)
    return PropertySource(source, root), text.problems


class _FirstPass:
    """Reads the files twice: first to find the active profiles, then with these profiles."""

    def __init__(
        self,
        start: Gathered,
        packaged: Path | None,
        config: Path | None,
        profiles: tuple[str, ...],
        inline: str | None,
    ) -> None:
        self._start = start
        self._packaged = packaged
        self._config = config
        self._profiles = profiles
        self._inline = inline
        self._shape = shape_of_models(OWN_MODELS, open_root=True)
        self._texts: dict[Path, YamlText] = {}
        self._problems: list[ConfigProblem] = []
        self._above = [file.source.root for file in start.above_files(empty(Origin("")), Canonical(self._shape))]

    def run(self, problems: Sequence[ConfigProblem]) -> Gathered:
        first = self._read(None)
        profiles = self._resolve_profiles([source.root for source in first.sources])
        files = self._read(profiles)
        problems = (*problems, *files.problems, *self._problems)
        return replace(
            self._start,
            files=tuple(files.sources),
            profiles=profiles,
            problems=problems,
            stems=tuple(files.stems),
            activations=tuple(files.activations),
        )

    def _read(self, profiles: Profiles | None) -> ConfigFiles:
        files = ConfigFiles(self._start.directory, self._start.environ, profiles, self._substituted, self._texts)
        for location in self._locations():
            files.location(location)
        if self._inline is not None:
            files.text(INLINE, self._inline)
        imports = self._setting("import")
        if imports is not None:
            files.imports(imports, self._start.directory)
        return files

    def _locations(self) -> list[Location]:
        directory = self._start.directory
        found = standard_locations(directory / self._packaged) if self._packaged else []
        named = locations(self._setting("location"), directory)
        if self._config is not None:
            named = [Location(directory / self._config, Origin("--config"))]
        found.extend(named or standard_locations(directory))
        return found + locations(self._setting("additional-location"), directory)

    def _setting(self, key: str) -> ConfigValue | None:
        """Return ``app.config.<key>`` from the sources that override files."""
        above = empty(Origin(""))
        for root in self._above:
            above = merged(above, root)
        path = ("app", "config", key)
        found = above.find(path)
        return self._substituted(found, above, path) if found else None

    def _resolve_profiles(self, files: Sequence[ConfigValue]) -> Profiles:
        """Return the profiles that files, variables, arguments and the caller activate together."""
        canonical = Canonical(self._shape)
        layers = [*(canonical.root(root) for root in files), *self._above]
        whole = empty(Origin(""))
        for layer in layers:
            whole = merged(whole, layer)

        def names(layer: ConfigValue, *key: str) -> list[str]:
            path = ("app", "profiles", *key)
            value = layer.find(path)
            return self._names(self._substituted(value, whole, path)) if value else []

        group = whole.find(("app", "profiles", "group"))
        group_names = group.children if group else ()
        groups = {name: names(whole, "group", name) for name in group_names}
        included = [name for layer in layers for name in names(layer, "include")]
        active = list(self._profiles) or names(whole, "active")
        default = names(whole, "default") or ["default"]
        return Profiles(expanded([*included, *active], groups), expanded(default, groups))

    def _names(self, value: ConfigValue) -> list[str]:
        """Return the profiles of a list or of a text with commas. Invalid names are reported as problems."""
        entries = value.value if isinstance(value.value, list) else [value]
        found = []
        for entry in entries:
            for name in str(entry.text or entry.value or "").split(","):
                if is_profile_name(name.strip()):
                    found.append(name.strip())
                elif name.strip():
                    self._problems.append(_describe_bad_name(name.strip(), entry.origin))
        return found

    def _substituted(self, value: ConfigValue, within: ConfigValue, path: KeyPath) -> ConfigValue:
        """Return a value with placeholders replaced, as far as the values known in this step allow."""
        root = within
        for layer in self._above:
            root = merged(root, layer)

        def find(key: str) -> KeyPath | None:
            return find_path(key, self._shape, root)

        placeholders = Placeholders(root, self._shape, find, self._start.environ, _has_secret_name, {})
        found = placeholders.value(value, self._shape.at(path), path)
        self._problems.extend(problem for problem in placeholders.problems if problem not in self._problems)
        return found


def _has_secret_name(path: KeyPath) -> bool:
    return any(isinstance(step, str) and is_secret_name(step) for step in path)


def _describe_bad_name(name: str, origin: Origin) -> ConfigProblem:
    message = f"'{name}' is not a valid profile name"
    return ConfigProblem("bad-profile", message, origin, action="Use letters, digits and - _ . + @.")


_NAME = "application"
_SUFFIXES = (".yml", ".yaml")
_OPTIONAL = "optional:"
_FILE = "file:"
_TREE = "configtree:"
_VARIABLE = "env:"
_SCHEME = re.compile(r"(?P<name>[A-Za-z][A-Za-z0-9+.-]+):")  # a single letter is a Windows drive
_DOCUMENTS_MAX = 1000
_ACTIVATION = ("app", "config", "activate", "on-profile")
_IMPORT = ("app", "config", "import")

Substitute = Callable[[ConfigValue, ConfigValue, KeyPath], ConfigValue]


@dataclass(frozen=True, slots=True)
class Location:
    """A place that is searched for configuration."""

    path: Path  # a file, or a folder with ``application.yml``. ``*`` as the last part stands for each subfolder.
    # Where the location was configured; None for the standard locations, which may be missing.
    named_at: Origin | None = None
    optional: bool = False  # whether a configured location may be missing


class ConfigFiles:
    """Reads all files in the order of their precedence, the lowest first.

    Args:
        directory: the working folder. File names are shown relative to it.
        environ: variables for ``env:`` imports.
        profiles: the active profiles; None reads only documents that do not depend on a profile.
        substitute: replaces placeholders in a value, given its document and its path there.
        texts: the contents of files that were read before.

    Attributes:
        sources: the documents that are used.
        problems: the errors in the files and their imports.
        stems: the files whose variants for profiles were looked for.
        activations: the profile expressions of the documents.
    """

    def __init__(
        self,
        directory: Path,
        environ: Mapping[str, str],
        profiles: Profiles | None,
        substitute: Substitute,
        texts: dict[Path, YamlText],
    ) -> None:
        self.sources: list[PropertySource] = []
        self.problems: list[ConfigProblem] = []
        self.stems: list[Path] = []
        self.activations: list[str] = []
        self._directory = directory
        self._environ = environ
        self._profiles = profiles
        self._substitute = substitute
        self._texts = texts
        self._loaded: set[Path | str] = set()
        self._open: list[Path | str] = []
        self._shape = shape_of_models(OWN_MODELS, open_root=True)

    def location(self, location: Location) -> None:
        """Read the files of a location, then their variants for each profile."""
        folders = [location.path]
        if location.path.name == "*":
            folders = sorted(entry for entry in _entries(location.path.parent) if entry.is_dir())
        found = [self._at(path) for path in folders]
        if not any(found) and location.named_at and not location.optional:
            self._missing(str(location.path), location.path, location.named_at)

    def text(self, name: str, text: str) -> None:
        """Read YAML that is not in a file."""
        self._documents(name, _read_yaml(text, name), name, self._directory, specific=False)

    def imports(self, value: ConfigValue, base: Path, specific: bool = False) -> None:
        """Read the files that an ``app.config.import`` names, in its order."""
        for entry in _split_items(value):
            if isinstance(entry.value, str) and entry.value.strip() and "${" not in entry.value:
                self._import(entry.value.strip(), entry.origin, base, specific)

    def _at(self, path: Path) -> bool:
        """Read a file, or the ``application`` files of a folder. Return whether one exists."""
        stems = [path / f"{_NAME}{suffix}" for suffix in _SUFFIXES] if path.is_dir() else [path]
        found = [self._file(stem, specific=False) for stem in stems]
        self.stems += stems
        if self._profiles:
            for profile in self._profiles.accepted:
                for stem in stems:
                    variant = stem.with_name(f"{stem.stem}-{profile}{stem.suffix}")
                    found.append(self._file(variant, specific=True))
        return any(found) if path.is_dir() else found[0]

    def _file(self, path: Path, specific: bool) -> bool:
        """Read a file unless it was read before. Return whether it exists."""
        if not path.is_file():
            return False
        resolved = path.resolve()
        if resolved in self._loaded:
            return True
        self._loaded.add(resolved)
        name = self._shown(path)
        if resolved not in self._texts:
            self._texts[resolved] = self._read(path, name)
        self._documents(name, self._texts[resolved], resolved, path.parent, specific)
        return True

    def _read(self, path: Path, name: str) -> YamlText:
        try:
            text = path.read_text(encoding="utf-8-sig")
        except UnicodeDecodeError:
            reason = "the file is not UTF-8 text"
            action = "Save the file as UTF-8."
        except OSError as error:
            reason = f"the file cannot be read: {error.strerror}"
            action = "Give the process permission to read it."
        else:
            return _read_yaml(text, name, path.absolute())
        from app_framework.boot.config.yaml_source import YamlText

        return YamlText((), (ConfigProblem("bad-file", reason, Origin(name, path=path), action=action),))

    def _documents(self, name: str, text: YamlText, identity: Path | str, base: Path, specific: bool) -> None:
        self.problems.extend(text.problems)
        self._open.append(identity)
        for number, root in enumerate(text.documents, 1):
            title = name if len(text.documents) == 1 else f"{name} (document {number})"
            self._document(title, root, base, specific)
        self._open.pop()

    def _document(self, title: str, root: ConfigValue, base: Path, specific: bool) -> None:
        """Add a document if its profiles are active, then its imports, which override it."""
        if len(self.sources) >= _DOCUMENTS_MAX:
            self._problem(
                "too-large", f"there are more than {_DOCUMENTS_MAX} documents", root.origin, "Merge some of the files."
            )
            return
        own = Canonical(self._shape).root(root)
        activation = own.find(_ACTIVATION)
        specific = specific or activation is not None
        if specific:
            self._refuse_profiles(own)
        if activation is not None and not self._holds(activation, own):
            return
        self._refuse_locations(own)
        self.sources.append(PropertySource(title, root))
        imports = own.find(_IMPORT)
        if imports is not None:
            self.imports(self._substitute(imports, own, _IMPORT), base, specific)

    def _holds(self, activation: ConfigValue, document: ConfigValue) -> bool:
        """Return whether the profiles satisfy one of the expressions of a document."""
        if self._profiles is None:
            return False
        held = False
        for entry in _split_items(self._substitute(activation, document, _ACTIVATION)):
            self.activations.append(str(entry.value))
            try:
                held = self._profiles.accepts(str(entry.value)) or held
            except ProfileSyntaxError as error:
                self._problem("bad-profile", str(error), entry.origin, "Write it like 'prod & (us | eu) & !test'.")
        return held

    def _refuse_profiles(self, document: ConfigValue) -> None:
        profiles = document.find(("app", "profiles"))
        for key, value in (profiles.children if profiles else {}).items():
            message = f"app.profiles.{key} is not allowed in a document that is for certain profiles"
            action = f"Move app.profiles.{key} to a document without a profile; use app.profiles.group to add profiles."
            self._problem("profiles-in-profile", message, value.key_origin, action)

    def _refuse_locations(self, document: ConfigValue) -> None:
        if (env_file := document.find(("app", "env-file"))) is not None:
            message = "app.env-file has no effect in a file: it is read before the files"
            action = "Use --env-file on the command line, or the environment variable APP_ENV_FILE."
            self._problem("misplaced-key", message, env_file.key_origin, action)
        for key in ("location", "additional-location"):
            value = document.find(("app", "config", key))
            if value is not None:
                message = f"app.config.{key} has no effect in a file: the files are being read already"
                action = f"Use --app.config.{key}=… on the command line, or app.config.import in the file."
                self._problem("misplaced-key", message, value.key_origin, action)

    def _import(self, text: str, origin: Origin, base: Path, specific: bool) -> None:
        optional = text.startswith(_OPTIONAL)
        target = text.removeprefix(_OPTIONAL).removeprefix(_FILE)
        if target.startswith(_TREE):
            self._tree(target.removeprefix(_TREE), origin, base, optional)
        elif target.startswith(_VARIABLE):
            self._variable(target.removeprefix(_VARIABLE), origin, base, optional, specific)
        elif scheme := _SCHEME.match(target):
            known = ", ".join((_OPTIONAL, _TREE, _VARIABLE))
            message = f"'{scheme['name']}:' is not a kind of import"
            self._problem(
                "bad-import",
                message,
                origin,
                f"Name a file, or begin with one of {known}.",
                near_matches(scheme["name"] + ":", (_OPTIONAL, _TREE, _VARIABLE)),
            )
        else:
            self._imported(base / target, target, origin, optional, specific)

    def _imported(self, path: Path, target: str, origin: Origin, optional: bool, specific: bool) -> None:
        """Read an imported file and its variants for the profiles, or the ``application`` files of a folder."""
        resolved = path.resolve()
        if resolved in self._open:
            cycle = [self._name(open_file) for open_file in self._open[self._open.index(resolved) :]]
            chain = " → ".join([*cycle, self._name(resolved)])
            self._problem("import-cycle", f"the files import each other: {chain}", origin, "Remove one of the imports.")
        elif path.is_dir():
            if not self._at(path) and not optional:
                self._missing(target, path, origin)
        elif self._file(path, specific):
            self.stems.append(path)
            if self._profiles:
                for profile in self._profiles.accepted:
                    self._file(path.with_name(f"{path.stem}-{profile}{path.suffix}"), specific=True)
        elif not optional:
            self._missing(target, path, origin)

    def _tree(self, target: str, origin: Origin, base: Path, optional: bool) -> None:
        path = base / target
        folders = [path]
        if path.name == "*":
            folders = sorted(entry for entry in _entries(path.parent) if entry.is_dir())
        folders = [folder for folder in folders if folder.is_dir()]
        if not folders and not optional:
            self._missing(target, path, origin)
        for folder in folders:
            if folder.resolve() not in self._loaded:
                self._loaded.add(folder.resolve())
                root, problems = read_config_tree(folder, self._shown(folder))
                self.problems.extend(problems)
                self.sources.append(PropertySource(root.origin.source, root))

    def _variable(self, name: str, origin: Origin, base: Path, optional: bool, specific: bool) -> None:
        source = f"environment variable {name}"
        if source in self._loaded:
            return
        self._loaded.add(source)
        if name in self._environ:
            self._documents(source, _read_yaml(self._environ[name], source), source, base, specific)
        elif not optional:
            near = near_matches(name, self._environ)
            message = f"the environment variable '{name}' to import is not set"
            self._problem("missing-import", message, origin, f"Set {name}, or write optional:env:{name}.", near)

    def _missing(self, target: str, path: Path, origin: Origin) -> None:
        near = near_matches(path.name, (entry.name for entry in _entries(path.parent)))
        what = f"no {_NAME}.yml in" if path.is_dir() else "there is no"
        message = f"'{target}' cannot be read: {what} {self._shown(path)}"
        action = f"Create {self._shown(path)}, correct its name, or write 'optional:{target}'."
        self._problem("missing-import", message, origin, action, near)

    def _shown(self, path: Path) -> str:
        """Return a path for messages: relative if it is below the working folder."""
        try:
            return path.absolute().relative_to(self._directory.absolute()).as_posix()
        except ValueError:
            return str(path)

    def _name(self, identity: Path | str) -> str:
        return self._shown(identity) if isinstance(identity, Path) else identity

    def _problem(self, code: str, message: str, origin: Origin, action: str, near: Sequence[str] = ()) -> None:
        self.problems.append(ConfigProblem(code, message, origin, tuple(near), action))


def _split_items(value: ConfigValue) -> Iterator[ConfigValue]:
    """Yield the items of a list, which may also be written as text with commas."""
    if isinstance(value.value, list):
        yield from value.value
    elif isinstance(value.value, str):
        for part in value.value.split(","):
            yield ConfigValue(part.strip(), value.origin, value.key_origin)


def _entries(folder: Path) -> list[Path]:
    return list(folder.iterdir()) if folder.is_dir() else []


def locations(value: ConfigValue | None, directory: Path) -> list[Location]:
    """Return the locations that ``app.config.location`` names."""
    found = []
    if value:
        for entry in _split_items(value):
            text = str(entry.value).strip()
            target = text.removeprefix(_OPTIONAL)
            if target:
                found.append(Location(directory / target, entry.origin, text.startswith(_OPTIONAL)))
    return found


def standard_locations(directory: Path) -> list[Location]:
    """Return ``./``, ``./config/`` and ``./config/*/``."""
    config = directory / "config"
    return [Location(directory), Location(config), Location(config / "*")]


_FILE_BYTES_MAX = 1_000_000
_FILES_MAX = 10_000


def read_config_tree(folder: Path, shown: str) -> tuple[ConfigValue, tuple[ConfigProblem, ...]]:
    """Return the values of a folder. Subfolders and dots in file names nest keys. One newline at the end is dropped.

    Hidden files are ignored, because mounted secrets keep older versions in them.
    """
    origin = Origin(f"configtree {shown}", path=folder)
    root = ConfigValue({}, origin, origin)
    problems: list[ConfigProblem] = []
    for file in _files(folder, origin, problems):
        name = str(file.relative_to(folder))
        at = Origin(f"configtree {shown.rstrip('/')}/{name}", path=file)
        try:
            root = merged(root, _nested(file, name, at))
        except (OSError, ValueError) as error:
            reason = "is not UTF-8 text" if isinstance(error, UnicodeDecodeError) else str(error)
            problems.append(
                ConfigProblem(
                    "bad-file",
                    f"the file cannot be a value: {reason}",
                    at,
                    action="Correct the file, or move it out of the folder.",
                )
            )
    return root, tuple(problems)


def _files(folder: Path, origin: Origin, problems: list[ConfigProblem]) -> Iterator[Path]:
    """Yield the files below a folder in the order of their names. Problems are added to `problems`."""
    waiting = [folder]
    count = 0
    while waiting:
        try:
            entries = sorted(waiting.pop(0).iterdir())
        except OSError as error:
            action = "Give the process permission to read it."
            problems.append(ConfigProblem("bad-file", f"cannot be read: {plain_words(error)}", origin, action=action))
            continue
        for entry in entries:
            count += 1
            if count > _FILES_MAX:
                message = f"the folder has more than {_FILES_MAX:,} files"
                problems.append(ConfigProblem("too-large", message, origin, action="Name a folder with settings only."))
                return
            if entry.name.startswith("."):
                continue
            if entry.is_dir():
                waiting.append(entry)
            else:
                yield entry


def _nested(file: Path, name: str, origin: Origin) -> ConfigValue:
    if file.stat().st_size > _FILE_BYTES_MAX:
        raise ValueError(f"it is larger than {_FILE_BYTES_MAX // 1_000_000} MB")
    text = file.read_text(encoding="utf-8").removesuffix("\n").removesuffix("\r")
    value = ConfigValue(text, origin, origin)
    for step in reversed(name.replace("/", ".").replace("\\", ".").split(".")):
        value = ConfigValue({step: value}, origin, origin)
    return value


def _read_yaml(text: str, source: str, path: Path | None = None) -> YamlText:
    from app_framework.boot.config.yaml_source import read_yaml  # an application without YAML does not import PyYAML

    return read_yaml(text, source, path)
