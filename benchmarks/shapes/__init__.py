"""The query shapes of ClickBench and of h2oai's group-by benchmark, on generated rows.

The queries have the shapes of ClickHouse's ClickBench and of the group-by part of h2oai's db-benchmark. The rows are
our own: 2,000,000, generated. So the times cannot be compared with published results. Both sides read copies of one
file in the measuring process, with one thread and without aggregates, and all times are processor time. A cube always
sorts its answer, and the SQL only does where the original does. Queries for the first rows in an order are
drillthroughs. The run prints the times of each shape.

Two kinds of shapes are slower, because the cube answers more than the SQL. A drillthrough also counts the rows of its
cell, which is a second scan (ClickBench 23 to 26). One scan for both is no faster, unless it keeps all rows in memory.
The two largest values of each group (h2oai 8) are cells, so a second scan counts their rows. Each query also has a
fixed cost of up to a millisecond, which raises the ratios of the quickest shapes.
"""
