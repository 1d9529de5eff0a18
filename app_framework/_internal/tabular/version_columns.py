"""The hidden columns by which the history knows the versions of a row. No column of a table has their names."""

FROM, TO = "#from", "#to"
"""The versions that have a row: from the first number, null for loaded rows, until just before the second."""

ID = "#id"
"""The id that distinguishes equal rows, so that a branch can remove one of them.

Loaded rows have no id until a branch removes them."""

HIDDEN = (FROM, TO, ID)
