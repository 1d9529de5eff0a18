"""The descriptions that editors show for the keys of a cube model."""

from __future__ import annotations

from app_framework.olap.model.aggregation import AGGREGATIONS

COMMON = {
    "better": "With `lower`, a decrease has the colour of good news, as with delays. Default: `higher`.",
    "caption": "Name that people see.",
    "description": "Explanation that people see.",
    "folder": "Group in which lists of fields show it.",
    "format": "How people see the values, such as `#,##0.00`. Programs receive plain values.",
    "visible": "With `false`, lists of fields leave it out. Every reader can still query it.",
}
SCHEMA = {
    "base": "Table with the facts. Other tables are reached through its references.",
    "cubes": "Cubes over the base table, by name. `auto` derives a cube from the columns.",
}
CATALOG = {"cubes": "Names of the cubes in this catalog, or `all`."}
CUBE = {
    "aggregates": "Precomputed cells: `auto` chooses them from the queries, `none` keeps none, or list their levels.",
    "auto": "Derives further levels and measures from the columns of the base table.",
    "aliases": "Further names for queries, each with the level or measure that it stands for, or one of each.",
    "time-zone": "Time zone of queries that name none, such as Europe/Vienna. Default: UTC.",
    "trends": "With `false`, pages begin without a date. By default, their trends follow the first date of the cube.",
    "calendars": "The referenced tables that are calendars. By default, their rows and names decide.",
    "dimensions": "Dimensions by name, by which queries group and filter: `Place: [country, city]`.",
    "measures": "Measures by name, which queries compute: `revenue: {sum: amount}`.",
    "parts": "For several fact tables: cubes by name, each with its `base`. They share the dimensions that they reach.",
    "replication": "With `parts`: the members at which the values of a part are repeated in a hierarchy that it lacks.",
    "shared-measures": "With `parts`: the measures of several parts that are meant to count the rows of all of them.",
}
DIMENSION = {
    "elements": "Measure that is an array. The members are its positions, beside which arrays become numbers.",
    "hierarchies": "Hierarchies by name, for a dimension that has several.",
}
HIERARCHY = {
    "date": "Column or expression with a date, split into levels such as `year`. A cube with `parts` may map them.",
    "default": "Member of a slicing hierarchy that a query reads unless it chooses one, or `{max: table.column}`.",
    "levels": "Levels from coarse to fine.",
    "slicing": "Whether the members must not be added up, such as the versions of a budget.",
    "through": "Bridge table in which a fact may have several rows, such as its tags. The levels are read from there.",
}
TREE = {
    "key": "Column to which `parent` refers, if it is not the key of the table.",
    "levels": "Number of levels of the tree, or their names.",
    "name": "Column with the names of the nodes. Without it, the members are the keys.",
    "order": "Order of siblings. By default they are sorted by member.",
    "parent": "Column with the key of the parent.",
    "sign": "Column that says whether a node is added to its parent or subtracted.",
    "tree": "Reference to a table in which each row names its parent, such as `accounts`.",
}
LEVEL = {
    "column": "Column with the members: `city`, or `customers.city` through a reference.",
    "expression": "SQL expression that computes the members from columns.",
    "of": "Measure whose values are the members of this level.",
    "order": "Order of the members: a list of those that come first, or `by` and `descending`.",
    "part": "Part of the hierarchy's date that this level has, such as `month`. Beside `column`: the part it stores.",
    "per": "Levels for each member of which the measure `of` is computed, such as `customer`.",
}
ORDER = {
    "by": "Column or expression to sort by, instead of the members themselves.",
    "descending": "Whether the largest comes first.",
}
MEASURE = {
    **{name: aggregation.description for name, aggregation in AGGREGATIONS.items()},
    # Calculations from other measures
    "array_avg": "Mean of the elements of an array measure.",
    "array_element": "Element of an array measure at `position`.",
    "array_length": "Number of elements of an array measure, including nulls.",
    "array_lowest": "The `n` lowest elements of an array measure, in ascending order.",
    "array_max": "Largest element of an array measure.",
    "array_min": "Smallest element of an array measure.",
    "array_quantile": "Quantile `q` of the elements of an array measure.",
    "array_scale": "An array measure with every element multiplied by the measure `by`.",
    "array_stddev": "Sample standard deviation of the elements of an array measure.",
    "array_sum": "Sum of the elements of an array measure.",
    "at": "A measure at fixed `members`, whatever members the cell has.",
    "closing": "A measure on the last day with a value up to the end of the period, such as a stock.",
    "cumulative": "Running total of a measure along `level`, or a moving one with `window`.",
    "date_shift": "A measure at another date, such as a year earlier with `by: P1Y`.",
    "filter": "A measure over the rows that also pass `where` or `any`.",
    "formula": "Expression over other measures: `revenue - cost`.",
    "lookup": "Column of another table, such as `rates.rate`, in the row that `by` finds, or in its only row.",
    "max_member": "Member of `level` for which a measure is largest.",
    "min_member": "Member of `level` for which a measure is smallest.",
    "opening": "A measure on the last day with a value before the period begins.",
    "parent_share": "A measure divided by its value one level up.",
    "parent_value": "A measure one level up.",
    "per": "Levels for each member of which the measure is computed first. The results are then aggregated.",
    "python": "Python function, as `module:function`, that computes the value from the measures in `of`.",
    "rank": "Rank of the cell among its siblings by a measure: 1 for the largest value.",
    "share": "A measure divided by its total.",
    "shift": "A measure at a previous or next member of `level`.",
    "siblings": "A measure aggregated over the cell and its siblings in `hierarchy`.",
    "total": "A measure with all levels of `hierarchy` rolled up. Without `hierarchy`, the grand total.",
    # Options
    "aggregate": "Aggregation that combines the values, such as `sum` or `avg`.",
    "any": "Alternative filters, of which a row has to pass at least one.",
    "ascending": "Whether rank 1 is the smallest value.",
    "by": "For `first` and `last`, the column that orders the rows. For `date_shift`, a period. "
    "For `array_scale`, a measure. For `lookup`, the column that matches each level.",
    "exclude_self": "Whether `siblings` leaves out the cell itself.",
    "hierarchy": "Hierarchy along which the measure is computed.",
    "ignore": "Dimensions, hierarchies or levels whose filters in the query do not apply to this measure.",
    "keep": "Levels of time, such as `weekday`, whose members and filters also apply to the other days that are read.",
    "level": "Level along which the measure is computed.",
    "members": "For `at`, the member of each level: `{year: 2024}`.",
    "n": "Number of elements, such as 5, or a fraction of them, such as 0.05.",
    "of": "Measure that `per` computes, or the measures that a Python function receives.",
    "offset": "Number of members that `shift` goes back, 1 by default. Negative numbers look ahead.",
    "partition": "Level above `level` at which the measure starts again, such as `year`.",
    "position": "Position of an element: 1 is the first, -1 the last.",
    "q": "Quantile from 0 to 1, such as 0.95.",
    "each": "Joined table of which the aggregation counts each row once, however many facts refer to it.",
    "signs": "Tree whose signs decide which values `sum` subtracts.",
    "strict": "Whether `shift` counts every member of the level, even one without a value.",
    "type": "Type of the Python function's result, such as `double`.",
    "where": "For `filter`, filters by level, as in a query. For `lookup`, fixed values by column.",
    "window": "First and last member, counted from the cell, such as `[-2, 0]`, or a period such as `P7D`.",
}
