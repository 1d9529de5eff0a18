"""The positions of arrays as a level. Cells are computed with whole arrays, and `unnesting` then takes them apart."""
