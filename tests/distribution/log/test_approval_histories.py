"""Generated histories of scenarios over the same rows. An approval applies what was reviewed, and loses nothing."""

from collections import Counter, defaultdict
from random import Random

import pytest

from tests.distribution.log.approval_model import ModelTable
from tests.distribution.log.committing import app
from tests.distribution.log.planning import TABLES, configure, configure_notes, save, shorten_logs

SCENARIOS = ("p", "q", "r")
LOCAL = "notes"


def declare_tables(nodes, *, has_notes=True):
    """Return the settings. A single node has no log."""
    settings = configure_notes(nodes) if has_notes else configure(nodes)
    if len(nodes) == 1:
        del settings["distribution"]
    return settings


class History:
    """Sends the same requests to nodes and to the model."""

    def __init__(self, seed, distribution, folder, names):
        self._draw = Random(seed)
        self._distribution = distribution
        self._folder = folder
        self._names = names
        save(folder, declare_tables(names))
        self._nodes = distribution.cluster(app, [*names])
        self._shared = {name: ModelTable(has_key=name == "plans") for name in TABLES}
        self._notes = {name: ModelTable(has_key=True) for name in names}
        self._undeclared = set()  # the nodes without the local table
        self._writes = defaultdict(Counter)  # for each scenario, by node; "" counts those that all nodes get
        self._logged = set()  # the scenarios with such writes since their last approval
        self._reviews = {}
        self.seen = Counter()
        for name in SCENARIOS:
            self._create(name)
        for table in TABLES:
            self._commit(self._pick(), table, "master", [[(0, "x"), (1, "x")]])

    def run(self, count):
        steps = {
            self._edit_master: 18,
            self._edit_scenario: 28,
            self._save_again: 8,
            self._settle: 10,
            self._write_note: 3,
            self._review: 7,
            self._approve: 16,
            self._recreate: 3,
            self._restart: 2,
            self._approve_beside_hidden_note: 1,
        }
        for step in self._draw.choices([*steps], [*steps.values()], k=count):
            step(self._draw.choice(SCENARIOS))
        for node in self._nodes:
            if not node.alive or node.name in self._undeclared:
                self._start(node, has_notes=True)
        for node in self._nodes:
            self._check(node)

    def _edit_master(self, _):
        self._edit_scenario("master")

    def _edit_scenario(self, branch):
        table = self._draw.choice(TABLES)
        kinds = self._draw.choice(["d", "i", "i", "di", "di", "id"])
        id_ = self._draw.randrange(2)
        rows = [(id_, self._draw.choice("xxy"))] * (1 if table == "plans" else self._draw.randint(1, 2))
        self._commit(self._pick(), table, branch, [{"id": id_} if kind == "d" else rows for kind in kinds])

    def _save_again(self, branch):
        """Replace all rows by themselves, in one commit or in two."""
        table = self._draw.choice(TABLES)
        if rows := [row.values for row in self._shared[table].read(branch)]:
            for changes in self._draw.choice([[[{}, rows]], [[{}], [rows]]]):
                self._commit(self._pick(), table, branch, changes)
            self.seen["saved in conflict"] += bool(self._shared[table].list_conflicts(branch))

    def _settle(self, branch):
        """Take the steps of the manual. Other requests may come between them."""
        for table, model in self._shared.items():
            for id_, tag in dict.fromkeys(model.list_conflicts(branch)):
                now = [row.values for row in model.master if row.id == id_ and model.has_key]
                self._commit(self._pick(), table, branch, [now or [(id_, tag)]])
                if not now and self._draw.random() < 0.8:
                    self._commit(self._pick(), table, branch, [{"id": id_}])
                    self.seen["settled by a delete"] += 1

    def _write_note(self, branch, node=None):
        node = node or self._pick()
        if node.name not in self._undeclared:
            self._commit(node, LOCAL, branch, [[(self._draw.randrange(3), self._draw.choice("xy"))]])

    def _review(self, branch):
        listed = self._send(self._pick(), "GET", "/database/branches").json()["branches"]
        (token,) = (found["token"] for found in listed if found["name"] == branch)
        self._reviews[branch] = token, self._writes[branch].copy()

    def _approve(self, branch, node=None):
        node = node or self._pick()
        if self._draw.random() < 0.4:
            self._review(branch)
        token, writes = self._reviews.pop(branch, (None, self._writes[branch]))
        response = self._send(node, "POST", f"/database/branches/{branch}/fast-forward", {"token": token})
        notes = self._notes[node.name]
        is_single = len(self._nodes) == 1
        is_logged = branch in self._logged and not is_single
        applied = [*self._shared.values(), *([] if is_logged else [notes])]
        has_own_notes = notes.has_changes(branch)
        is_stale = any(writes[place] != self._writes[branch][place] for place in ("", node.name))
        reasons = {
            "conflict": any(model.list_conflicts(branch) for model in applied),
            "stale": is_stale and (is_single or any(model.has_changes(branch) for model in applied)),
            "unapplied": has_own_notes and (is_logged or node.name in self._undeclared),
        }
        has_other_notes = any(model.has_changes(branch) for model in self._notes.values() if model is not notes)
        if any(reasons.values()):
            assert response.status_code == 409, (reasons, response.text)
            self.seen.update(reason for reason, holds in reasons.items() if holds)
        elif response.status_code == 409:  # the token of a node with a note is its own
            assert not is_single, response.text
            assert has_other_notes or (token and (has_own_notes or writes != self._writes[branch])), response.text
        else:
            assert response.is_success, response.text
            self.seen["approved with a token" if token else "approved"] += 1
            self.seen["left notes"] += has_other_notes and is_logged
            self._writes[branch][""] += branch in self._logged
            self._writes[branch][node.name] += has_own_notes
            self._logged.discard(branch)
            for model in applied:
                model.approve(branch)
            self._check(node)

    def _approve_beside_hidden_note(self, branch):
        """Approve a scenario while the node with its newest write is cut off."""
        if len(self._nodes) == 1 or not all(node.alive for node in self._nodes):
            return
        self._recreate(branch)
        self._commit(self._pick(), "events", branch, [[(0, "y")]])
        alone, *others = self._draw.sample(self._nodes, 3)
        self._distribution.split([alone], others)
        self._write_note(branch, alone)
        self._distribution.advance("30s")
        self._approve(branch, others[0])
        self._distribution.heal()
        self._distribution.advance("30s")
        self._check(alone)

    def _recreate(self, branch):
        self._send(self._pick(), "DELETE", f"/database/branches/{branch}").raise_for_status()
        for model in (*self._shared.values(), *self._notes.values()):
            model.drop(branch)
        self._logged.discard(branch)
        self._writes[branch][""] += 1
        self._reviews.pop(branch, None)
        self._create(branch)

    def _create(self, branch):
        self._send(self._pick(), "POST", "/database/branches", {"name": branch, "follow": True}).raise_for_status()

    def _restart(self, _):
        """Start the node that is down. Otherwise kill one, which then misses so much that it needs a snapshot."""
        node = next((node for node in self._nodes if not node.alive), None)
        if node is None:
            node = self._pick()
            self._distribution.kill(node)
            if len(self._nodes) > 1:
                self._distribution.advance("30s")
                return
        self._start(node, has_notes=node.name in self._undeclared or self._draw.random() < 0.5)
        self._check(node)

    def _start(self, node, *, has_notes):
        save(self._folder, declare_tables(self._names, has_notes=has_notes))
        self._distribution.restart(node)
        self._distribution.advance("5s")
        self._undeclared = self._undeclared - {node.name} if has_notes else self._undeclared | {node.name}

    def _commit(self, node, table, branch, changes):
        sent = [
            {"where": one} if isinstance(one, dict) else {"rows": [{"id": id_, "tag": tag} for id_, tag in one]}
            for one in changes
        ]
        body = {"changes": [{"table": table, **change} for change in sent], "branch": branch}
        counts = self._send(node, "POST", "/commit", body).raise_for_status().json()["rows"]
        assert counts == self._list_tables(node)[table].commit(branch, changes), body
        if any(counts):
            self._writes[branch][node.name if table == LOCAL else ""] += 1
            self._logged |= set() if table == LOCAL else {branch}

    def _check(self, node):
        for table, model in self._list_tables(node).items():
            query = {"levels": ["@branch", "id", "tag"], "measures": ["n"]}
            result = self._send(node, "POST", f"/cubes/{table}/query", query).raise_for_status().json()
            found = {branch: Counter() for branch in ("master", *SCENARIOS)}
            for branch, id_, tag, count in result["rows"]:
                found[branch][id_, tag] = count
            assert not model.find_missing(found), (node.name, table)
            expected = {branch: Counter(row.values for row in model.read(branch)) for branch in found}
            assert found == expected, (node.name, table)

    def _list_tables(self, node):
        return self._shared | ({} if node.name in self._undeclared else {LOCAL: self._notes[node.name]})

    def _pick(self):
        return self._draw.choice([node for node in self._nodes if node.alive])

    def _send(self, node, method, path, body=None):
        return node.client.request(method, path, json=body, timeout=300)


def run_history(seed, names, count, distribution, folder, monkeypatch):
    monkeypatch.chdir(folder)
    shorten_logs(monkeypatch, 8)
    history = History(seed, distribution, folder, names)
    history.run(count)
    return {kind for kind, count in history.seen.items() if count}


@pytest.mark.slow
@pytest.mark.parametrize(("names", "seed", "count"), [("a", 56, 60), ("abc", 12, 40)])
def test_a_history_agrees_with_the_model(names, seed, count, distribution, tmp_path, monkeypatch):
    seen = run_history(seed, names, count, distribution, tmp_path, monkeypatch)
    assert seen >= {"approved with a token", "conflict", "settled by a delete", "unapplied"}


@pytest.mark.acceptance
@pytest.mark.parametrize("seed", range(2, 6))
@pytest.mark.parametrize("names", ["a", "abc"])
def test_long_histories_agree_with_the_model(names, seed, distribution, tmp_path, monkeypatch):
    seen = run_history(seed, names, 300, distribution, tmp_path, monkeypatch)
    assert seen >= {"approved with a token", "conflict", "stale", "saved in conflict", "settled by a delete"}
