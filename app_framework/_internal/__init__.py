"""Small utilities that every package may import: clocks, files, background tasks, lazy exports.

Each module stands alone and imports only the standard library. None of them is part of the public API.
"""
