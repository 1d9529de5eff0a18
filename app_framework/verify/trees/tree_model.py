"""The names of a cube together with its trees, whose levels and signs are looked up in their tables of paths."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace

from app_framework._internal.tabular.quoting import quote
from app_framework.database.expressions.parser import ExpressionParser
from app_framework.olap.model.definition import CubeDefinition, LevelDefinition
from app_framework.verify.columns import Columns
from app_framework.verify.naive_model import NaiveLevel, NaiveModel
from app_framework.verify.names import named
from app_framework.verify.trees.naive_tree import NaiveTree

UNORDERED = "it has the order of a tree"


class NaiveTreeModel(NaiveModel):
    """The levels and measures of a cube that may have trees.

    Attributes:
        trees: the trees by their full names.
        signs: the column with the signs of each tree that has them.
    """

    def __init__(
        self,
        definition: CubeDefinition,
        columns: Columns,
        parser: ExpressionParser,
        describe: Callable[[str], str],
        *,
        is_part: bool = False,
        trees: Iterable[NaiveTree] = (),
    ) -> None:
        self.trees = {tree.hierarchy: tree for tree in trees}
        self._declared = {
            f"{one.name}.{hierarchy.name}": hierarchy for one in definition.dimensions for hierarchy in one.hierarchies
        }
        super().__init__(definition, columns, parser, describe, is_part=is_part)
        signed = [place for place in self.trees if (tree := self._declared[place].tree) and tree.sign]
        self.signs = {place: named(f"signs {place}") for place in signed}
        for place, column in self.signs.items():
            self.computed[column] = self.trees[place].write_signs(self.hierarchies[place][-1].column)

    def find_tree(self, name: str) -> str:
        """Return the full name of the tree with a name, "" if there is none or a level has this name."""
        is_level = any(full == name or full.endswith(f".{name}") for full in self.levels)
        return next((full for full in self.trees if name in (full, full.partition(".")[2]) and not is_level), "")

    def _level(self, level: LevelDefinition, hierarchy: str, *, unique: bool) -> NaiveLevel:
        declared = self._declared[hierarchy]
        tree = self.trees.get(hierarchy)
        full = f"{hierarchy}.{level.name}"
        if declared.tree is None:
            return super()._level(level, hierarchy, unique=unique)
        if tree is None or tree.key is None or tree.type is None:  # the rows come with their members
            found = super()._level(replace(level, text=quote(full)), hierarchy, unique=unique)
            return replace(found, unordered=UNORDERED)
        column = named(f"level {full}")
        sql = tree.write_member(declared.levels.index(level) + 1)
        self.computed[column] = sql
        name = level.name if unique else full
        reads = frozenset(self.read(tree.key))
        return NaiveLevel(name, full, hierarchy, column, sql, reads, tree.type.family, unordered=UNORDERED)
