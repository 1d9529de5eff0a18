"""Type hints and what they receive. ``tests/boot/autowiring/type_hints.md`` has the outcome for each form.

`annotations` and `factories` read the source code, `forms` and `parameters` take a hint apart, `matching` compares two
types, and `selection` chooses among the components. `diagnosis` and `idle_markers` explain what has no effect.
"""
