"""Calendars, from which all measures along time are computed.

1. A calendar is a table with one row for each day and one column for each level of time (`table.py`).
2. A cell is the set of days that have its members and pass the filters on time.
3. A measure along time turns this set into another one, and reads its measure there (`day_sets.py`).

Start reading at `layout.py` and `table.py`. `extent.py` decides the first and the last day, and `day_members.py` the
members of days without facts. `membership.py` decides which levels belong to a calendar.
`periods.py` finds tables of periods in what `survey.py` reads, and `checks.py` refuses rows that do not fit.
`days.py` keeps a calendar between queries, and `spans.py` groups its days so that the rows are read only once.
"""
