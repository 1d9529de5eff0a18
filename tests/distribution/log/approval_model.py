"""The manual's rules for following scenarios, in plain Python. It shares nothing with the product."""

from collections import Counter
from dataclasses import dataclass, field


@dataclass(eq=False)
class Row:
    """An acknowledged row. Equal rows are different objects."""

    id: int
    tag: str
    is_deleted: bool = False  # by a request: a delete, a write of its key, or the deletion of its scenario

    @property
    def values(self):
        return self.id, self.tag

    def matches(self, where):
        return all(getattr(self, column) == value for column, value in where.items())


@dataclass
class Changes:
    """The changes of one scenario to one table."""

    added: list[Row] = field(default_factory=list)
    hidden: list[Row] = field(default_factory=list)  # without a key
    seen: dict[int, str | None] = field(default_factory=dict)  # by key, the tag that master had at the first change
    rewritten: set = field(default_factory=set)  # the keys, or values, that were written after master had lost them


class ModelTable:
    """One table in master and in the scenarios."""

    def __init__(self, *, has_key):
        self.has_key = has_key
        self.master = []
        self.scenarios = {}
        self.acknowledged = []

    def read(self, branch):
        own = self.scenarios.get(branch, Changes())
        return [row for row in self.master if row not in own.hidden and row.id not in own.seen] + own.added

    def commit(self, branch, changes):
        """Apply deletes by filters and lists of rows, and return the number of rows of each."""
        if branch == "master":
            return [self._change_master(change) for change in changes]
        own = self.scenarios.setdefault(branch, Changes())
        earlier = set(own.rewritten)
        counts = [self._delete(branch, one) if isinstance(one, dict) else self._insert(own, one) for one in changes]
        remaining = {row.id if self.has_key else row.values for row in own.added}
        for deleted in (earlier & own.rewritten) - remaining:
            if self.has_key and self._find_tag(deleted) is None:
                own.seen[deleted] = None
            elif not self.has_key and all(isinstance(one, dict) for one in changes):
                own.hidden = [row for row in own.hidden if row in self.master or row.values != deleted]
        own.rewritten &= remaining
        return counts

    def list_conflicts(self, branch):
        own = self.scenarios.get(branch, Changes())
        changed = [(key, tag) for key, tag in own.seen.items() if self._find_tag(key) != tag]
        return changed + [row.values for row in own.hidden if row not in self.master]

    def has_changes(self, branch):
        own = self.scenarios.get(branch, Changes())
        return bool(own.added or own.hidden or own.seen)

    def approve(self, branch):
        shown = self.read(branch)
        for row in self.master:
            row.is_deleted = row not in shown
        self.master = shown
        self.scenarios.pop(branch, None)

    def drop(self, branch):
        for row in self.scenarios.pop(branch, Changes()).added:
            row.is_deleted = True

    def find_missing(self, found):
        """Return the acknowledged rows that no request has deleted, and that are not among some values by branch."""
        homes = {id(row): branch for branch, own in self.scenarios.items() for row in own.added}
        alive = Counter((homes.get(id(row), "master"), row.values) for row in self.acknowledged if not row.is_deleted)
        return alive - Counter({(branch, values): count for branch in found for values, count in found[branch].items()})

    def _change_master(self, change):
        rows = [] if isinstance(change, dict) else self._acknowledge(change)
        keys = {row.id for row in rows if self.has_key}
        gone = [row for row in self.master if (row.id in keys if rows else row.matches(change))]
        for row in gone:
            row.is_deleted = True
        self.master = [row for row in self.master if row not in gone] + rows
        return len(rows or gone)

    def _delete(self, branch, where):
        own = self.scenarios[branch]
        gone = [row for row in self.read(branch) if row.matches(where)]
        for row in gone:
            if row in own.added:
                own.added.remove(row)
                row.is_deleted = True
            elif self.has_key:
                own.seen[row.id] = row.tag
            else:
                own.hidden.append(row)
        return len(gone)

    def _insert(self, own, values):
        for row in self._acknowledge(values):
            if self.has_key:
                self._replace_key(own, row)
            elif any(lost.values == row.values and lost not in self.master for lost in own.hidden):
                own.rewritten.add(row.values)
            own.added.append(row)
        return len(values)

    def _replace_key(self, own, row):
        for earlier in [earlier for earlier in own.added if earlier.id == row.id]:
            own.added.remove(earlier)
            earlier.is_deleted = True
        now = self._find_tag(row.id)
        if row.id not in own.seen or now == row.tag:
            own.seen[row.id] = now
            own.rewritten.discard(row.id)
        elif now is None and own.seen[row.id] is not None:
            own.rewritten.add(row.id)

    def _acknowledge(self, values):
        rows = [Row(*pair) for pair in values]
        self.acknowledged += rows
        return rows

    def _find_tag(self, key):
        return next((row.tag for row in self.master if row.id == key), None)
