"""Properties: frozen models that a section of the configuration is bound to, and the types of their fields."""

from __future__ import annotations

import glob
import re
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from functools import lru_cache
from pathlib import Path
from typing import Annotated, Any, ClassVar, TypeGuard

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field as PydanticField,
    PlainSerializer,
    SecretStr as SecretStr,
    ValidationInfo,
    WithJsonSchema,
)

from app_framework._internal.text.durations import format_duration, parse_duration

Field: Callable[..., Any] = PydanticField
"""Pydantic's `Field` without its type check of defaults, so that ``Duration = Field(default="2s")`` is valid."""


_HUMP = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")


@lru_cache(maxsize=4_096)
def kebab(name: str) -> str:
    """Return the canonical form of a key that is written as ``join_timeout`` or ``joinTimeout``.

    A key that begins with a capital letter cannot be the name of a field and stays as it is.

    >>> [kebab(name) for name in ("join_timeout", "joinTimeout", "join-timeout", "import_", "Sales")]
    ['join-timeout', 'join-timeout', 'join-timeout', 'import', 'Sales']
    """
    if name[:1].isupper():
        return name
    return _HUMP.sub("-", name.rstrip("_")).replace("_", "-").lower()


class ConfigProperties(BaseModel):
    """One section of the configuration as a typed, frozen object. Unknown keys are refused.

    The environment binds classes with a ``prefix``. Models for parts of a section have none. With ``prefix=""``, the
    fields are top-level sections. Keys are written in kebab-case: ``connect_timeout`` is ``connect-timeout``.

    >>> class NatsProperties(ConfigProperties, prefix="nats"):
    ...     connect_timeout: Duration = Field(default="2s", description="Timeout of one attempt to connect.")
    >>> NatsProperties.model_validate({"connect-timeout": "500ms"})
    NatsProperties(connect_timeout=datetime.timedelta(microseconds=500000))
    """

    model_config = ConfigDict(
        frozen=True,
        extra="forbid",
        validate_default=True,
        alias_generator=kebab,
        populate_by_name=True,
        hide_input_in_errors=True,
        defer_build=True,  # most sections of a configuration are not there
    )

    config_prefix: ClassVar[str | None] = None

    def __init_subclass__(cls, *, prefix: str | None = None, **kwargs: Any) -> None:
        super().__init_subclass__(**kwargs)
        if prefix is not None:
            cls.config_prefix = prefix

    @classmethod
    def __pydantic_init_subclass__(cls, *, prefix: str | None = None, **kwargs: Any) -> None:
        """Accept the class keyword ``prefix``, which pydantic also passes to this method."""
        super().__pydantic_init_subclass__(**kwargs)


def is_model(candidate: object) -> TypeGuard[type[ConfigProperties]]:
    """Return whether something is a class of properties with a section of its own."""
    return (
        isinstance(candidate, type) and issubclass(candidate, ConfigProperties) and candidate.config_prefix is not None
    )


def prefix_of(model: type[ConfigProperties]) -> str:
    """Return the section that a model is bound to.

    Raises:
        TypeError: if the class was declared without a prefix, because it is only a part of other models.
    """
    if model.config_prefix is None:
        raise TypeError(f'{model.__name__} has no prefix: class {model.__name__}(ConfigProperties, prefix="…")')
    return model.config_prefix


class Located(str):
    """A path as written, with the folder to which it is relative. Only `binding` creates such objects."""

    __slots__ = ("directory",)
    directory: Path

    @classmethod
    def at(cls, text: str, directory: Path) -> Located:
        """Return `text` as it was written in a file of `directory`."""
        located = cls(text)
        located.directory = directory
        return located


@dataclass(frozen=True, slots=True)
class KeepsDefaults:
    """Marks a list in which the items that starters give as defaults stay, after those of the application."""

    per: str | None = None  # a key of the items. Own items replace the defaults that have the same value there


class RelativeToOrigin:
    """Marks types whose text is relative to the folder of the file in which it was written."""


def _find_base_folder(value: object, info: ValidationInfo) -> Path | None:
    """Return the base folder: that of the file, else that of the environment, else None."""
    if isinstance(value, Located):
        return value.directory
    context = info.context
    return context.get("directory") if isinstance(context, dict) else None


def _path(value: object, info: ValidationInfo) -> object:
    directory = _find_base_folder(value, info)
    if not isinstance(value, (str, Path)):
        return value
    if not str(value):
        raise ValueError("must name a file or folder")
    return directory / str(value) if directory else Path(str(value))


def _glob(value: object, info: ValidationInfo) -> object:
    directory = _find_base_folder(value, info)
    if not isinstance(value, str) or not directory or _SCHEME.match(value) or Path(value).is_absolute():
        return str(value) if isinstance(value, str) else value
    return f"{glob.escape(str(directory))}/{value}"


def _unbracketed(value: object) -> object:
    return value.strip().removeprefix("[").removesuffix("]") if isinstance(value, str) else value


_SCHEME = re.compile(r"[A-Za-z][A-Za-z0-9+.-]+://")


SIZE_HINT = "a size such as 512KB, 10MB, 4GB or 64KiB"


_SIZES = {
    "": 1, "b": 1,
    "kb": 1000, "mb": 1000**2, "gb": 1000**3, "tb": 1000**4,
    "kib": 1024, "mib": 1024**2, "gib": 1024**3, "tib": 1024**4,
}  # fmt: skip
_SIZE = re.compile(r"(?P<number>\d+(?:\.\d+)?)\s*(?P<unit>[A-Za-z]*)\Z")


def parse_size(text: str | int) -> int:
    """Return the number of bytes for a text. ``KB`` counts by 1000, ``KiB`` by 1024.

    Raises:
        ValueError: if the text is not a size.

    >>> parse_size("10MB"), parse_size("64KiB"), parse_size(512)
    (10000000, 65536, 512)
    """
    if isinstance(text, int) and not isinstance(text, bool) and text >= 0:
        return text
    found = _SIZE.match(text.strip()) if isinstance(text, str) else None
    factor = _SIZES.get(found["unit"].lower()) if found else None
    if found is None or factor is None:
        raise ValueError(f"is not {SIZE_HINT}")
    number = found["number"]
    return int(number) * factor if number.isdigit() else round(float(number) * factor)


def format_size(size: int) -> str:
    """Return the shortest exact text for a number of bytes, which `parse_size` can read.

    >>> [format_size(size) for size in (512, 16_000_000, 2 << 20)]
    ['512B', '16MB', '2MiB']
    """
    units = ("B", "KB", "KiB", "MB", "MiB", "GB", "GiB", "TB", "TiB")
    factors = {unit: _SIZES[unit.lower()] for unit in units}
    return min((f"{size // factor}{unit}" for unit, factor in factors.items() if size % factor == 0), key=len)


def _never_negative(value: timedelta) -> timedelta:
    if value < timedelta(0):
        raise ValueError("must not be negative")
    return value


def _make_text_schema() -> WithJsonSchema:
    return WithJsonSchema({"type": "string"})


_duration: Callable[[object], object] = parse_duration
_size: Callable[[object], object] = parse_size  # type: ignore[assignment]
_duration_schema = WithJsonSchema(
    {"anyOf": [{"type": "string", "pattern": r"^-?(\d+(\.\d+)?(ms|[smhdSMHD]?))+$|^-?P.+$"}, {"type": "number"}]}
)
_size_schema = WithJsonSchema(
    {"anyOf": [{"type": "string", "pattern": r"^\d+(\.\d+)?\s*([KMGTkmgt]?[Ii]?[Bb])?$"},
               {"type": "integer", "minimum": 0}]}
)  # fmt: skip

SignedDuration = Annotated[
    timedelta,
    BeforeValidator(_duration),
    PlainSerializer(format_duration, return_type=str, when_used="json"),
    _duration_schema,
]
"""A duration that may be negative."""

Duration = Annotated[SignedDuration, AfterValidator(_never_negative)]
"""A `timedelta` written as ``500ms``, ``10s``, ``2m``, ``1h``, ``1d``, ``1h30m``, ``PT5S`` or a number of seconds."""

DataSize = Annotated[int, BeforeValidator(_size), _size_schema]
"""A number of bytes written as ``10MB`` (1000 based), ``64KiB`` (1024 based) or a number."""

ConfigPath = Annotated[Path, BeforeValidator(_path), RelativeToOrigin(), _make_text_schema()]
"""A path. A relative one starts at the folder of the file in which it is written, else at the working folder."""

ConfigGlob = Annotated[str, BeforeValidator(_glob), RelativeToOrigin(), _make_text_schema()]
"""A path pattern with ``* ? [ ]``, relative like `ConfigPath`. The added folder is escaped. URLs stay unchanged."""

HostAddress = Annotated[str, BeforeValidator(_unbracketed), _make_text_schema()]
"""The name or IP address of a host. An IPv6 address may be in brackets, as in a URL."""
