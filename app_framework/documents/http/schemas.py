"""Queries of documents in the API documentation. This module is loaded with the first request for it."""

from __future__ import annotations

from pydantic import BaseModel, ConfigDict, Field

from app_framework.documents.model.query import LIMIT, LIMIT_MAX
from app_framework.web.api_docs.query_schemas import JSON_FORM, LIST_FORM, SHORT_FORM, Filters, describe_parameters


class DocumentQuery(BaseModel):
    """A query of documents."""

    model_config = ConfigDict(
        extra="forbid",
        json_schema_extra={
            "examples": [
                {"collection": "Users", "where": {"Address.City": "Rome", "Age": {"from": 18}}, "order": ["-Age"]}
            ]
        },
    )

    collection: str = Field("", description="Without it, all documents are searched.")
    where: Filters = Field(
        {},
        description="Conditions by field: `Name`, `Address.City`, `Lines[].Product` for any element of a list, "
        "`@id`, `@last-modified`, `@metadata.team`.",
    )
    any: list[Filters] = Field([], description="Alternatives to each other.")
    search: str = Field(
        "",
        description='Words that all occur in the texts of a document: `engine "on fire" turb*`. '
        "Without an `order`, the most relevant documents come first.",
    )
    order: list[str] = Field([], description="Names of fields, with a hyphen before them for descending.")
    fields: list[str] = Field([], description="The fields in the answer; all without any.")
    limit: int = Field(LIMIT, ge=0, le=LIMIT_MAX, description="The largest number of documents.")
    offset: int = Field(0, ge=0, description="The number of documents that are left out at the beginning.")
    cursor: str = Field("", description="The `cursor` of the page before. It is quicker than an offset.")
    timeout: str = Field("30s", description="The time limit.")


DOCUMENT_PARAMETERS = describe_parameters(
    DocumentQuery, {"where": SHORT_FORM.format("where"), "any": JSON_FORM, "order": LIST_FORM, "fields": LIST_FORM}
)
