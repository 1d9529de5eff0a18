# What some kinds of cube refuse. The table "Refused combinations" in docs/reference/queries.md is generated from this file.
# `fields` is written by hand; each `example` is an output and a request that must be refused.
fields:
  - {cube: engine, output: any, field: branch, says: keeps no versions. Leave out `branch`,
     instead: Load the table into the node., example: [Manager.query, {measures: [orders], branch: trial}]}
  - {cube: engine, output: any, field: version, says: keeps no versions. Leave out `version`,
     instead: Load the table into the node., example: [Manager.query, {measures: [orders], version: &old <the old versions>}]}
  - {cube: query cube, output: members, field: version, says: every node counts its own versions,
     instead: "Send a query by the level, with a version for each node.", example: [Manager.members, {level: item, version: *old}]}
  - {cube: query cube, output: drillthrough, field: define, says: only by the levels of its model,
     instead: Add the level to the model.,
     example: [Manager.drillthrough, {define: {initial: {expression: "left(region, 1)"}}, where: {initial: e}}]}
  - {cube: any, output: continuous query, field: version, says: always reads the newest version,
     instead: Send a single query., example: [AsyncCube.follow, {measures: [orders], version: *old}]}
  - {cube: any, output: continuous query, field: fresh, says: leave `fresh` out,
     instead: Send a single query., example: [AsyncCube.follow, {measures: [orders], fresh: true}]}
  - {cube: any, output: "`POST /sql`", field: branch, says: there is no field 'branch', instead: Send a cube query.,
     example: [&sql POST /sql as application/json, {measures: [orders], levels: [item], branch: trial}]}
  - {cube: any, output: "`POST /sql`", field: "@branch", says: "@branch", instead: Send a cube query.,
     example: [*sql, {measures: [orders], levels: [item], where: {"@branch": trial}}]}
  - {cube: any, output: "`POST /sql`", field: any, case: ", as `OR` between levels, with a measure such as a share",
     says: "reads other cells, among which", instead: Send a cube query.,
     example: [*sql, {measures: [part], levels: [item], any: [{region: north}, {family: drink}]}]}
  - {cube: any, output: MCP, field: branch, says: argument 'branch', instead: Filter `query_cube` by `@branch`.,
     example: [MCP query_cube, {measures: [orders], branch: trial}]}
  - {cube: any, output: MCP, field: where, case: " with an unknown member", says: has no member,
     instead: Look it up with `find_members`., example: [MCP query_cube, {measures: [orders], where: {region: atlantis}}]}

# The rest is recorded from the model with every key: make test ARGS="--rewrite -m '' tests/olap/matrix -k every_key"
model:
  clickhouse:
    proof:
      '… cannot be proved: its calendar table cannot be read, and has days without rows.':
      - '`cumulative`'
    the start:
      column … of table … has the unsupported type Array(Nullable(Float64)). Convert it in a view of the engine:
      - '`sum` of arrays'
      cube … has its rows in an engine, which cannot read a bridge table. PostgreSQL can.:
      - '`through`'
      measure … uses `product`, which is not computed like in DuckDB in engine …. Add a column to its table instead.:
      - '`product`'
  placed:
    drillthrough:
      level … comes from a measure, whose values no data cube has for all rows.:
      - a level from a measure
    proof:
      '… cannot be proved: its calendar table cannot be read, and has days without rows.':
      - '`cumulative`'
    the start:
      ? 'table … is placed, so several nodes compute this cube: a distributed cube has no time zone of its own. Remove it, and give queries a `time-zone`.'
      : - '`time-zone` of the cube'
  plain:
    proof:
      '… cannot be proved: `siblings` with a window of time.':
      - '`siblings`'
      '… cannot be proved: it is a Python function.':
      - '`python`'
      '… cannot be proved: it reads another table.':
      - '`lookup`'
  postgresql:
    proof:
      '… cannot be proved: its calendar table cannot be read, and has days without rows.':
      - '`cumulative`'
    the start:
      column … of table … has the unsupported type double precision[]. Convert it in a view of the engine:
      - '`sum` of arrays'
      measure … uses `product`, which is not computed like in DuckDB in engine …. Add a column to its table instead.:
      - '`product`'
  query_cube:
    drillthrough:
      level … comes from a measure, whose values no data cube has for all rows.:
      - a level from a measure
    proof:
      '… cannot be proved: its calendar table cannot be read, and has days without rows.':
      - '`cumulative`'
    the start:
      a distributed cube has no time zone of its own. Remove it, and give queries a `time-zone`.:
      - '`time-zone` of the cube'
  whole:
    drillthrough:
      level … comes from a measure, whose values no data cube has for all rows.:
      - a level from a measure
      table … reaches no column ….:
      - '`elements`'
      - '`slicing`'
    proof:
      '… cannot be proved: it has several parts, and only a part can be compared with its rows.':
      - '`cumulative`'
      - '`sum` with `each`'
      - '`sum` with `signs`'
      - any measure
    the start:
      a cube with `parts` has no time zone of its own. Remove it, and give queries a `time-zone`.:
      - '`time-zone` of the cube'
