"""Written tables: a table without a source that has `copies: all` follows a log of its own.

One node checks each write against the newest rows, and appends it with a compare-and-set of the log's head. Only that
comparison orders the writes, so it does no harm if two nodes append for a while. Every node then applies the entries as
it would the changes of any source. Start reading at `cluster_logs.py`.
"""
