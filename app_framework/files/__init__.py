"""Files before they are read: their addresses, formats, compression, encodings and settings.

Start reading at `formats.py`, then `source_file.py`.
"""
