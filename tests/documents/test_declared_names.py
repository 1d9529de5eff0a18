"""Databases and tables that cannot have their names are refused when the configuration is read."""

from __future__ import annotations

import pytest
from pydantic import ValidationError

from app_framework.documents.properties import DocumentsProperties
from app_framework.tables.properties import TablesProperties


@pytest.mark.parametrize("name", ["tables.stock", "my stock", "-stock", "", "x" * 64, "stöck"])
def test_a_name_that_could_never_be_created_is_refused(name: str) -> None:
    with pytest.raises(ValidationError, match="is not a valid table name"):
        TablesProperties.model_validate({"tables": {"stock": {}, name: {}}})
    with pytest.raises(ValidationError, match="is not a valid database name"):
        DocumentsProperties.model_validate({"databases": {name: {}}})
