"""Former names do what they did, and their warning names the replacement at the caller's line."""

from __future__ import annotations

import asyncio
import pickle
from dataclasses import replace

import pytest

from app_framework import Application, distribution
from app_framework.cluster import ClusterView
from app_framework.documents import DocumentDatabases, UnknownDocumentError
from app_framework.feeds import Folder
from app_framework.olap import CellSet
from app_framework.testing import ContextRunner


def test_a_renamed_method_and_argument_forward(tmp_path):
    (tmp_path / "a.csv").write_text("x\n1\n")
    folder = Folder(tmp_path)
    folder.scan()
    with pytest.warns(DeprecationWarning, match="Folder.look is deprecated; use scan instead") as warned:
        (found,) = folder.look()
    assert warned[0].filename == __file__
    with pytest.warns(DeprecationWarning, match="use scanned=… instead") as warned:
        assert folder.is_unchanged(look=found)
    assert warned[0].filename == __file__
    assert folder.is_unchanged(found)
    with pytest.raises(TypeError, match="both 'scanned' and its former name 'look'"):
        folder.open(scanned=found, look=found)
    with pytest.raises(TypeError, match="unexpected keyword argument 'lock'"):
        folder.open(found, lock=found)


def test_an_error_takes_its_former_argument():
    with pytest.warns(DeprecationWarning, match="use id=… instead"):
        error = UnknownDocumentError(id_="users/1")
    assert str(pickle.loads(pickle.dumps(error))) == "there is no document 'users/1'"


def test_an_own_cube_can_still_set_what_it_has_left_out():
    cells = CellSet("shop", (), rows=[])
    cells.left_out = {"orders": 2}
    assert cells.to_dict()["leftOut"] == {"orders": 2}


def test_a_renamed_class_can_be_imported():
    with pytest.warns(DeprecationWarning, match="World is deprecated; use FederatedModel instead"):
        assert distribution.World is distribution.FederatedModel


@pytest.mark.filterwarnings("ignore:DocumentDatabases.* is deprecated:DeprecationWarning")
def test_the_former_members_of_document_databases_work():
    async def change(databases: DocumentDatabases):
        await databases.create("Shop")
        await databases.look_up("Missing")
        with databases.news("Shop") as news:
            changed = await databases.change("Shop", lambda record: replace(record, is_dynamic=True))
            await asyncio.wait_for(news.wait(), 30)
        await databases.until(lambda: databases.record("Shop").is_dynamic)
        return changed.is_dynamic, databases.decisions(), dict(databases.strangers)

    with ContextRunner.of(Application(name="shop")).yaml("server: {enabled: false}").run() as context:
        assert context.call(change(context.get(DocumentDatabases))) == (True, [], {})


def test_a_renamed_field_can_be_passed_replaced_and_read():
    required = (True, "shop", "a", "LEADER", "a", None, 1, 1, 0, ())
    with pytest.warns(DeprecationWarning, match="use storage_errors=… instead") as warned:
        view = ClusterView(*required, troubles={"a": "its disk is full"})
    assert warned[0].filename == __file__
    assert view == ClusterView(*required, storage_errors={"a": "its disk is full"})
    with pytest.warns(DeprecationWarning, match="use storage_errors"):
        assert replace(view, troubles={}).troubles == {}
