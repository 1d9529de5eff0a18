"""Tables that follow the changed rows of a table in PostgreSQL.

Triggers write the keys of changed rows (`triggers`), and a feed reads them (`records`). Triggers do not see everything,
so the feed also watches the system catalogue (`catalogue`) and the failures of triggers (`misses`), and regularly
compares its rows with the source (`checksum`). The tables of one database advance together (`group`).

Start reading at `feed.py`.
"""
