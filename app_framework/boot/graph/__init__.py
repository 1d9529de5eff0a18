"""The component graph: from the sources of an application to wired components.

`sources` reads the candidates, `assembly` applies their conditions, `wiring` matches their parameters, and `container`
creates and stores them.

Start reading at `assembly.py`.
"""
