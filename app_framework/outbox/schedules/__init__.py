"""`once_per_cluster` for workers and replicas that share only a database. It needs no messenger."""
