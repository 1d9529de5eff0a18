"""The commits of tables that follow a stream: versions of keys, tombstones, rejected messages and positions."""
