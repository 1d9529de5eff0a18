"""A node without a cluster is named after its application, which may have any name."""

import pytest

from app_framework.testing import Client, ContextRunner
from tests.tables.declared_table import YAML


@pytest.mark.slow
@pytest.mark.parametrize("name", ["My Shop", "Müller & Co.", "A>B*"])
def test_tables_and_documents_work_with_a_name_that_is_no_subject(name):
    runner = ContextRunner().only("documents", "messaging", "web").yaml(YAML)
    with runner.properties({"app.name": name, "messaging.concurrency": 4}).run() as context, Client(context) as client:
        assert client.put("/tables/carts/entries/1", json={"value": 1}).is_success
        assert client.put("/databases/Shop/docs/users/1", json={"Name": "Ada"}).is_success
