"""Cubes, keyed tables and documents, for components and for remote programs. It imports no server package.

>>> from app_framework.client import connect
>>> client = connect("http://localhost:8080", auth=("admin", "…"))       # doctest: +SKIP
>>> client.get_federated_nodes()                                          # doctest: +SKIP
>>> client.cubes["tpch"].query(["lines"], levels=["l_returnflag"])        # doctest: +SKIP
>>> store = DocumentStore("http://localhost:8080", "Spade")               # doctest: +SKIP
"""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
