"""Type hints and what they receive. ``docs/reference/type-hints.md`` has the outcome for each form.

`annotations` and `factories` read the source code, `forms` and `parameters` take a hint apart, `matching` compares two
types, and `selection` chooses among the components. `diagnosis` and `idle_markers` explain what has no effect.
"""
