"""Login with a browser: sessions that all nodes of a cluster accept, and the pages to begin and end them."""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
