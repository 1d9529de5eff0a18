"""The requests to correct the model of opened files and to save it, with the fields that were added on the page."""

from __future__ import annotations

from collections.abc import Mapping
from decimal import Decimal
from itertools import pairwise
from typing import TYPE_CHECKING, Annotated, Any, Literal, Self

from pydantic import Field, field_validator, model_validator

from app_framework.olap import Manager, QueryError
from app_framework.olap.http.query_address import type_in
from app_framework.web.content.request_body import FieldError, RequestBody

if TYPE_CHECKING:
    from app_framework.inference.application import InferredApplication

FOLDER_CHARS_MAX = 1_000
FIELDS_MAX = 200
Bound = Annotated[float, Field(gt=-1e15, lt=1e15)]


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


class Correction(RequestBody):
    """New settings of a field. The others stay."""

    path: list[str] = Field(max_length=3)
    caption: str | None = Field(None, max_length=200)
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


class Corrections(RequestBody):
    """Corrections of a model, and the user's own fields that have to keep working."""

    fields: list[Correction] = Field(max_length=FIELDS_MAX)
    define: dict[str, OwnField] = Field({}, max_length=FIELDS_MAX)


class ApplicationToSave(RequestBody):
    """The folder of a new application, and the fields to add to its cube."""

    folder: str = Field(max_length=FOLDER_CHARS_MAX)
    overwrite: bool = False
    define: dict[str, OwnField] = Field({}, max_length=FIELDS_MAX)

    def extend(self, application: InferredApplication, manager: Manager) -> InferredApplication:
        """Return an application with the fields.

        Raises:
            QueryError, NoRangesError: the cube could not start with one of them.
        """
        from app_framework.inference.own_fields import NumberRanges, add_own_fields

        cube, fields = application.cube.name, self.define.items()
        formulas = {name: each.model_dump(exclude_defaults=True) for name, each in fields if each.formula is not None}
        query = {"measures": [*formulas], "define": formulas}
        if formulas and (problems := manager.cube(cube).check(manager.read(cube, query))):
            raise QueryError.of(problems)
        described: Mapping[str, Any] = manager.describe(cube)
        ranges = {
            name: NumberRanges(
                each.ranges,
                is_whole="int" in type_in(described, each.ranges),
                width=None if each.width is None else _to_decimal(each.width),
                bounds=[*map(_to_decimal, each.bounds)],
            )
            for name, each in fields
            if each.ranges is not None
        }
        return add_own_fields(application, formulas, ranges)


def _to_decimal(number: float) -> Decimal:
    return Decimal(int(number)) if number == int(number) else Decimal(str(number))
