"""The model of a cube: its declarations, dimensions, levels and measures.

Start reading at `cube_model.py`. `language.py` has the words of the measure language.
"""
