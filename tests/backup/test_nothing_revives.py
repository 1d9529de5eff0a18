"""A restore or a recovery brings back no deleted database, no ended session and no used index."""

from datetime import UTC, datetime

import pytest

from app_framework import Application
from app_framework.testing import DistributionTestHelper
from tests.backup.scenarios import back_up, node, run

pytestmark = pytest.mark.slow

ITEMS = {"/databases/Old": {}, "/tables/owned": {"partitions": 1}, "/tables/shared": {"onSplit": "available"}}
LOCK = "/databases/Shop/compare-exchange/lock"
CLUSTER = {"cluster.id": "shop", "cluster.secret": "0123456789abcdef" * 2, "messaging.type": "in-memory"}


def create(http, items):
    for path, settings in items.items():
        kind, _, name = path.rpartition("/")
        http.post(kind, json={"name": name, **settings}).raise_for_status()


def delete(http, paths):
    for path in paths:
        http.delete(f"{path}?confirm={path.rpartition('/')[2]}").raise_for_status()


def existing(http):
    return [path for path in (*ITEMS, "/databases/Later") if http.get(path).is_success]


def exchange(http):
    index = http.get(LOCK).json().get("index", 0)
    return http.put(f"{LOCK}?index={index}", json={"value": 1}).raise_for_status().json()["index"]


def test_deleted_items_come_back_only_when_asked_for_and_indexes_never(tmp_path):
    backups = tmp_path / "backups"
    with node(tmp_path / "first") as http:
        create(http, ITEMS | {"/databases/Later": {}})
        back_up(http, backups)
        before = datetime.now(UTC).isoformat()
        delete(http, ITEMS)
        back_up(http, backups)
        indexes = [exchange(http)]
    with node(tmp_path / "running") as http:
        command = ("restore", str(backups), "--url", str(http.base_url))
        run(*command)
        assert existing(http) == ["/databases/Later"]
        indexes.append(exchange(http))
        for _ in range(2):  # it is still empty
            run(*command, "--database", "Old")
        assert existing(http) == ["/databases/Old", "/databases/Later"]
    with node(tmp_path / "earlier") as http:
        run("restore", str(backups), "--url", str(http.base_url), "--at", before)
        assert existing(http) == [*ITEMS, "/databases/Later"]
    with node(tmp_path / "second", backups) as http:
        assert existing(http) == ["/databases/Later"]
        indexes.append(exchange(http))
        delete(http, ["/databases/Later"])
        back_up(http, backups)
        indexes.append(exchange(http))
    with node(tmp_path / "third", backups) as http:
        assert existing(http) == []
        assert http.get(LOCK).json()["index"] == indexes[-2]
        indexes.append(exchange(http))
    assert indexes == sorted({*indexes})


def test_scheduled_backups_mark_deletions(tmp_path):
    with DistributionTestHelper(seed=1) as d:
        schedule = {"backup": {"to": str(tmp_path / "backups"), "full": "* * * * *"}}
        a, _ = d.cluster(Application("shop"), {"a": {}, "b": {}}, properties=schedule)
        create(a.client, ITEMS | {"/databases/Later": {}})
        d.advance(65)
        delete(a.client, ITEMS)
        d.advance(65)
    with node(tmp_path / "new", tmp_path / "backups") as http:
        assert existing(http) == ["/databases/Later"]


def test_a_lagging_copy_or_a_new_disk_revives_no_session_and_no_index(tmp_path):
    settings = CLUSTER | {"security.users.ada": {"password": "her-password", "roles": ["admin"]}}
    folder = tmp_path / "data"

    def log_in(http):
        http.headers["Origin"] = str(http.base_url).rstrip("/")
        http.post("/login", data={"name": "ada", "password": "her-password"})
        return {"Cookie": "; ".join(map("=".join, http.cookies.items()))}

    with node(folder, **settings) as http:
        cookies = log_in(http)
    lagging = (folder / "cluster/snapshot.json").read_bytes()
    with node(folder, **settings) as http:
        http.headers.update({**cookies, "Origin": str(http.base_url).rstrip("/")})
        lost = exchange(http)
        http.post("/logout")
        assert http.get("/databases").status_code == 401
    (folder / "cluster/snapshot.json").write_bytes(lagging)
    (folder / "cluster/store.db").write_bytes(b"damaged")
    run("cluster", "recover", "--data-dir", str(folder), "--yes-the-cluster-is=shop")
    assert (folder / "cluster/set-aside-1/store.db").read_bytes() == b"damaged"
    with node(folder, **settings) as http:
        assert http.get("/databases", headers=cookies).status_code == 401
        log_in(http)
        assert exchange(http) > lost
    with node(tmp_path / "new", **settings) as http:
        assert http.get("/databases", headers=cookies).status_code == 401
