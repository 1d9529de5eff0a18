"""The `CREATE TABLE` statement that SQLite keeps of a table, split into parts that can be changed.

SQLAlchemy's reflection leaves out collations, unnamed checks, `AUTOINCREMENT` and more. A table that is rebuilt from
its own statement keeps everything that the migration does not change.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from app_framework.sql.migrations.sql_text import choose_name, find_columns, quote, split_list, split_terms, unquote

_KINDS = {
    "PRIMARY": "primary",
    "UNIQUE": "unique",
    "CHECK": "check",
    "FOREIGN": "foreignkey",
    "REFERENCES": "foreignkey",
}
_CLAUSES = {*_KINDS, "CONSTRAINT", "NOT", "NULL", "DEFAULT", "COLLATE", "GENERATED", "AS"}
_IMPLIED_NAME = re.compile(r'/\* (CONSTRAINT "(?:[^"]|"")+") \*/')


@dataclass(eq=False, slots=True)
class Clause:
    """A constraint of a table, or a clause of a column such as `NOT NULL`."""

    terms: list[str]  # its SQL without the name
    name: str | None = None
    is_name_implied: bool = False  # the name is the one that PostgreSQL would have chosen
    columns: tuple[str, ...] = ()

    @property
    def keyword(self) -> str:
        """The first word."""
        return self.terms[0].upper()

    @property
    def kind(self) -> str | None:
        """Alembic's word for the constraint, or None for other clauses."""
        return _KINDS.get(self.keyword)

    @property
    def group(self) -> str:
        """The first term in parentheses."""
        return next((term for term in self.terms if term.startswith("(")), "()")

    def __str__(self) -> str:
        name = f"CONSTRAINT {quote(self.name)}" if self.name else ""
        # In a comment, an implied name outlasts renames, and Alembic's `naming_convention` still finds no name.
        return " ".join([f"/* {name} */" if self.is_name_implied else name, _join(self.terms)]).strip()


@dataclass(slots=True)
class ColumnDefinition:
    """A column with its clauses."""

    name: str
    type: str
    clauses: list[Clause]

    @classmethod
    def parse(cls, sql: str) -> ColumnDefinition:
        """Read the definition of a column."""
        name, *terms = split_terms(sql)
        begins = [at for at in range(len(terms)) if _begins_clause(terms, at)]
        parts = [terms[begin:end] for begin, end in zip(begins, [*begins[1:], None], strict=False)]
        return cls(unquote(name), _join(terms[: begins[0] if begins else None]), [_read_clause(part) for part in parts])

    def find(self, *keywords: str) -> Clause | None:
        """Return the first clause that begins with one of some words."""
        return next((clause for clause in self.clauses if clause.keyword in keywords), None)

    def replace(self, keywords: tuple[str, ...], sql: str | None) -> None:
        """Remove the clauses that begin with one of some words, and add another one."""
        self.clauses = [clause for clause in self.clauses if clause.keyword not in keywords]
        if sql:
            self.clauses.append(Clause(split_terms(sql)))

    def __str__(self) -> str:
        return " ".join(part for part in (quote(self.name), self.type, *map(str, self.clauses)) if part)


@dataclass(slots=True)
class TableDefinition:
    """The columns, constraints and options of a table."""

    name: str
    options: str  # such as ``WITHOUT ROWID``
    columns: list[ColumnDefinition] = field(default_factory=list)
    constraints: list[Clause] = field(default_factory=list)  # those that are not written in a column

    @classmethod
    def parse(cls, name: str, sql: str) -> TableDefinition:
        """Read a `CREATE TABLE` statement. Constraints without a name get the one that PostgreSQL gives them."""
        implied = {unquote(match.removeprefix("CONSTRAINT ")) for match in _IMPLIED_NAME.findall(sql)}
        terms = split_terms(_IMPLIED_NAME.sub(r"\1", sql))
        body = next(at for at, term in enumerate(terms) if term.startswith("("))
        table = cls(name, " ".join(terms[body + 1 :]))
        for item in split_list(terms[body]):
            if split_terms(item)[0].upper() in (*_KINDS, "CONSTRAINT"):
                table.add_constraint(item)
            else:
                table.columns.append(ColumnDefinition.parse(item))
        names = [column.name for column in table.columns]
        for column in table.columns:
            for clause in column.clauses:
                clause.columns = find_columns(clause.group, names) if clause.kind == "check" else (column.name,)
        for clause in (everything := table.list_constraints()):
            clause.is_name_implied = clause.name is None or clause.name in implied
            if clause.name is None:
                clause.name = choose_name(name, clause.kind or "", clause.columns, (other.name for other in everything))
        return table

    def add_constraint(self, sql: str) -> None:
        """Add a constraint of the table."""
        clause = _read_clause(split_terms(sql))
        names = {column.name.lower(): column.name for column in self.columns}
        if clause.kind == "check":
            clause.columns = find_columns(clause.group, names.values())
        else:
            written = (unquote(split_terms(element)[0]) for element in split_list(clause.group))
            clause.columns = tuple(names.get(name.lower(), name) for name in written)
        self.constraints.append(clause)

    def list_constraints(self) -> list[Clause]:
        """Return the constraints of the columns and of the table."""
        return [clause for column in self.columns for clause in column.clauses if clause.kind] + self.constraints

    def remove_constraint(self, clause: Clause) -> None:
        """Remove a constraint, wherever it is written."""
        for clauses in (self.constraints, *(column.clauses for column in self.columns)):
            if clause in clauses:
                clauses.remove(clause)

    def find_column(self, name: str) -> ColumnDefinition | None:
        """Return a column. SQLite ignores the case of names."""
        return next((column for column in self.columns if column.name.lower() == name.lower()), None)

    def write_statement(self, name: str) -> str:
        """Return the statement that creates the table under a name that is already quoted."""
        items = ",\n\t".join(map(str, (*self.columns, *self.constraints)))
        return f"CREATE TABLE {name} (\n\t{items}\n) {self.options}".strip()


def _begins_clause(terms: list[str], at: int) -> bool:
    second_last, last, word, following = (
        terms[position].upper() if 0 <= position < len(terms) else "" for position in range(at - 2, at + 2)
    )
    continues = last in ("SET", "NOT", "DEFAULT", "ALWAYS", "CONSTRAINT") and (second_last, last) != ("SET", "DEFAULT")
    return word in _CLAUSES and not continues and second_last != "CONSTRAINT" and following != "DEFERRABLE"


def _read_clause(terms: list[str]) -> Clause:
    return Clause(terms[2:], unquote(terms[1])) if terms[0].upper() == "CONSTRAINT" else Clause(terms)


def _join(terms: list[str]) -> str:
    """Join terms so that SQLAlchemy still reads `VARCHAR(20)` and `DEFAULT -1`."""
    text = ""
    for at, term in enumerate(terms):
        last = terms[at - 1].upper() if at else ""
        is_attached = not at or last in "+-" or term == "." or (term[0] == "(" and last not in _CLAUSES)
        text += term if is_attached else f" {term}"
    return text
