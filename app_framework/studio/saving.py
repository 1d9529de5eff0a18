"""The requests to correct the model of opened files, and to save it."""

from __future__ import annotations

from collections.abc import Mapping
from decimal import Decimal
from itertools import pairwise
from typing import TYPE_CHECKING, Annotated, Any, Literal, Self

from pydantic import Field, field_validator, model_validator

from app_framework.olap.http.query_address import type_in
from app_framework.web.content.request_body import FieldError, RequestBody

if TYPE_CHECKING:
    from app_framework.inference.own_fields import NumberRanges, PageFormula

FOLDER_CHARS_MAX = 1_000
FIELDS_MAX = 200
JOINS_MAX = 50
Bound = Annotated[float, Field(gt=-1e15, lt=1e15)]
Text = Annotated[str, Field(min_length=1, max_length=1_000)]


class OwnField(RequestBody):
    """A formula or ranges, as the layout of the page has them."""

    formula: str | None = Field(None, max_length=10_000)
    format: str | None = Field(None, max_length=100)
    ranges: str | None = Field(None, max_length=1_000)
    width: float | None = Field(None, ge=1e-9, lt=1e15)
    bounds: list[Bound] = Field([], max_length=100)

    @model_validator(mode="after")
    def _check_shape(self) -> Self:
        are_ranges = (self.width is None) == bool(self.bounds) and all(a < b for a, b in pairwise(self.bounds))
        if (self.formula is None) == (self.ranges is None) or (self.ranges is not None and not are_ranges):
            raise FieldError("a field has a formula, or ranges with a width or with ascending bounds")
        return self

    def to_definition(self, cube: Mapping[str, Any]) -> PageFormula | NumberRanges:
        """Return the field as a model keeps it. `cube` is the description of the cube."""
        from app_framework.inference.own_fields import NumberRanges, PageFormula

        if self.ranges is None:
            return PageFormula(self.model_dump(include={"formula", "format"}, exclude_none=True))
        return NumberRanges(
            self.ranges,
            is_whole="int" in type_in(cube, self.ranges),
            width=None if self.width is None else _convert_to_decimal(self.width),
            bounds=[*map(_convert_to_decimal, self.bounds)],
        )


class Correction(RequestBody):
    """New settings of a field. The others stay."""

    path: list[str] = Field(max_length=3)
    caption: str | None = Field(None, max_length=1_000)
    visible: bool | None = None
    aggregation: Literal["sum", "avg", "closing"] | None = None
    level: str | None = Field(None, min_length=1, max_length=1_000)
    per: str | None = Field(None, min_length=1, max_length=1_000)

    @field_validator("caption")
    @classmethod
    def _trim_caption(cls, caption: str | None) -> str | None:
        if caption is not None and not caption.strip():
            raise FieldError("a name cannot be empty")
        return caption and " ".join(caption.split())


class TypeCorrection(RequestBody):
    """Another type for a column."""

    table: Text
    column: Text
    type: Literal["number", "text", "trimmed_text", "date", "year", "unix_time"] | None  # null: the inferred one


class Corrections(RequestBody):
    """Changes of a model. Everything else stays."""

    main_table: Text | None = None
    main_date: Text | None = None  # the name of one of the dates of the page
    join: list[Text] = Field([], max_length=JOINS_MAX)
    unjoin: list[Text] = Field([], max_length=JOINS_MAX)
    own: dict[Text, OwnField | None] = Field({}, max_length=FIELDS_MAX)  # null deletes a field
    fields: list[Correction] = Field([], max_length=FIELDS_MAX)
    types: list[TypeCorrection] = Field([], max_length=FIELDS_MAX)
    discard_skipped: bool = False  # whether to delete the stored corrections that no longer fit the data
    define: dict[str, OwnField] = Field({}, max_length=FIELDS_MAX)  # the fields of a link, which have to keep working
    accept_warnings: list[Text] = Field([], max_length=FIELDS_MAX)  # by their ids
    restore_warnings: list[Text] = Field([], max_length=FIELDS_MAX)  # accepted ones that return to the banner

    @property
    def changes_warnings(self) -> bool:
        """Whether a warning is accepted or restored."""
        return bool(self.accept_warnings or self.restore_warnings)

    @property
    def changes_cube(self) -> bool:
        """Whether anything else is given."""
        return bool(self.model_dump(exclude_defaults=True, exclude={"accept_warnings", "restore_warnings"}))


class ApplicationToSave(RequestBody):
    """The folder of a new application, and the fields of a link, which its cube gets too."""

    folder: str = Field(max_length=FOLDER_CHARS_MAX)
    overwrite: bool = False
    define: dict[str, OwnField] = Field({}, max_length=FIELDS_MAX)


def _convert_to_decimal(number: float) -> Decimal:
    return Decimal(int(number)) if number == int(number) else Decimal(str(number))
