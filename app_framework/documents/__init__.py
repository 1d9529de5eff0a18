"""Document databases: JSON documents that are replicated between nodes, and accept writes on each of them."""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
