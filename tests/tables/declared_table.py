"""The configuration of a node with a keyed table."""

from __future__ import annotations

YAML = "{server: {enabled: false}, documents: {databases: {Shop: {}}}, tables: {carts: {partitions: 1}}}"
