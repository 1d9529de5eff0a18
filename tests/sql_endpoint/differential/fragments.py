"""Generated SQL as a tree, which can be written for both servers and made smaller."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace

SIMPLEST = {
    "int": "1", "num": "1.5", "float": "1.5::float8", "text": "'a'", "bool": "true", "date": "DATE '2024-01-31'",
    "ts": "TIMESTAMP '2024-01-31 10:00'", "tstz": "TIMESTAMPTZ '2024-01-31 10:00+00'", "interval": "INTERVAL '1 day'",
}  # fmt: skip
"""The simplest value of each type of the grammar."""


@dataclass(frozen=True, eq=False)
class Fragment:
    """A piece of SQL. One that occurs twice, such as a key of the groups, changes in both places."""

    parts: tuple[Fragment | str, ...] = ()
    type: str = ""  # a fragment can be replaced by one of the same type inside it
    rule: str = ""  # the template that it was made from
    separator: str = ""
    tag: object = None  # fragments with the same tag are left out together
    role: str = ""  # "columns", "position" (of the column with its tag), "order", "parameter" or "measure"
    value: object = None  # of a parameter; for a measure, the aggregate that PostgreSQL computes
    is_inexact: bool = False  # whether the last digits of a number may differ between the servers

    def walk(self) -> Iterator[Fragment]:
        """Yield this fragment and all inside it, outer ones first."""
        yield self
        for part in self.parts:
            if isinstance(part, Fragment):
                yield from part.walk()


def sql(*parts: Fragment | str, type: str = "", rule: str = "") -> Fragment:  # noqa: A002
    return Fragment(parts, type, rule)


def optional(*parts: Fragment | str, tag: object = None, rule: str = "") -> Fragment:
    return Fragment(parts, tag=tag or object(), rule=rule)


def listed(parts: list[Fragment], separator: str = ", ", role: str = "") -> Fragment:
    return Fragment(tuple(parts), separator=separator, role=role)


@dataclass
class Writer:
    """Writes a statement, and collects its parameters."""

    for_cubes: bool
    parameters: list[Fragment] = field(default_factory=list)
    positions: dict[object, int] = field(default_factory=dict)

    def write(self, part: Fragment | str) -> str:
        if isinstance(part, str):
            return part
        if part.role == "parameter":
            if part not in self.parameters:
                self.parameters.append(part)
            return f"${self.parameters.index(part) + 1}"
        if part.role == "position":
            return str(self.positions.get(part.tag, 0))
        if part.role == "measure" and not self.for_cubes:
            return str(part.value)
        text = part.separator.join(map(self.write, part.parts))
        if part.role == "columns":
            self.positions |= {each.tag: n for n, each in enumerate(part.parts, 1) if isinstance(each, Fragment)}
        return text


@dataclass(frozen=True)
class Statement:
    """A statement, and the time zone of the connection."""

    tree: Fragment
    zone: str = "UTC"

    def write(self, *, for_cubes: bool = True) -> tuple[str, list[object]]:
        """Return the text and the parameters."""
        writer = Writer(for_cubes)
        return writer.write(self.tree), [each.value for each in writer.parameters]

    @property
    def is_ordered(self) -> bool:
        return any(isinstance(part, Fragment) and part.role == "order" for part in self.tree.parts)

    def __str__(self) -> str:
        text, parameters = self.write()
        notes = [*([repr(parameters)] if parameters else []), *([self.zone] if self.zone != "UTC" else [])]
        return f"{text}  -- {', '.join(notes)}" if notes else text


def shrink(statement: Statement, still_fails: Callable[[Statement], bool], attempts: int = 120) -> Statement:
    """Return the smallest variant of a statement that was found to fail, too."""
    tried: set[object] = set()
    while attempts > 0:
        for step, smaller in _variants(statement):
            if step in tried or len(str(smaller)) >= len(str(statement)):
                continue
            tried.add(step)
            attempts -= 1
            if still_fails(smaller):
                statement = smaller
                break
            if attempts == 0:
                break
        else:
            break
    return statement


def _variants(statement: Statement) -> Iterator[tuple[object, Statement]]:
    """Yield the statements that are one step simpler, each with a key of that step."""
    tree = statement.tree
    yield "zone", replace(statement, zone="UTC")
    fragments = list(tree.walk())
    for inner in fragments[1:]:
        # Alone, the rows of a cube always differ, since most measures are null. That would hide the cause.
        if inner.type == "query" and inner.parts[0] != "SELECT * FROM ":
            yield inner, replace(statement, tree=inner)
    for tag in dict.fromkeys(each.tag for each in fragments if each.tag):
        dropped = {each: None for each in fragments if each.tag is tag}
        yield tag, replace(statement, tree=replace_fragments(tree, dict(dropped)) or tree)
    for outer in fragments:
        if outer.type in SIMPLEST:
            inside = [each for each in outer.walk() if each.type == outer.type and each is not outer]
            for inner in (*inside[:4], sql(SIMPLEST[outer.type], type=outer.type)):
                step = (Writer(True).write(outer), Writer(True).write(inner))
                yield step, replace(statement, tree=replace_fragments(tree, {outer: inner}) or tree)


def replace_fragments(fragment: Fragment, changes: dict[Fragment, Fragment | None]) -> Fragment | None:
    """Return a fragment with replacements. None leaves a fragment out, and an empty list takes its clause along."""
    if fragment not in changes:
        parts = [part if isinstance(part, str) else replace_fragments(part, changes) for part in fragment.parts]
        kept = tuple(part for part in parts if part is not None)
        lost = [old for old, new in zip(fragment.parts, parts, strict=True) if new is None]
        if (fragment.separator and not kept) or (
            fragment.tag and any(isinstance(old, Fragment) and old.separator for old in lost)
        ):
            changes[fragment] = None
        else:
            changes[fragment] = replace(fragment, parts=kept) if kept != fragment.parts else fragment
    return changes[fragment]
