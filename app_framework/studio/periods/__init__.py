"""The periods of the Studio's pages: their days, their partners in a comparison, and whether they are complete.

Start reading at `plan.py`. `reader.py` asks the cube for its days with data (`coverage.py`) and for the days of its
members (`levels.py`). `shifts.py` leads from a day to its partner, and `trend.py` lists the points of a key figure.
"""
