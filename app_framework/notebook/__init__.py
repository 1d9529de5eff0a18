"""`open_cube`: data frames and files as a running cube in a notebook or a script. It is `af open` for Python."""
