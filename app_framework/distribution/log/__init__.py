"""Written tables: the tables with `copies: all` and no source, and their branches, follow one log.

One node resolves each commit against the newest rows, and appends it with a compare-and-set of the log's head. Only
that comparison orders the commits, so it does no harm if two nodes append for a while. Every node then applies the
entries in transactions of its own database. Start reading at `cluster_log.py`. Only `upgrades.py` converts the
formats of earlier releases.
"""
