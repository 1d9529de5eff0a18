# Three nodes on one machine; README.md has the commands. Each loads the flights out of the airport in the variable AIRPORT
# as its data cube `flights`, and answers for all three as the query cube `nyc`.
app:
  lifecycle: {start-timeout: 5m}        # three nodes start at once on a machine that may be busy
ops:
  cube: nyc
studio:
  views-file: views.json                # a dashboard and two views of `nyc`
cluster:
  id: nyc-ops
documents:
  databases:
    ops: {replication-factor: 3}        # notes about flights and planes, which every node has and accepts
tables:
  gates: {copies: 2}                    # events by gate, such as JFK-B22: every node counts them with an atomic `add`
database:
  ready-after-first-copy: false         # the flights need not wait for the notes and the gates
  tables:
    flights: {source: {where: "origin = '${AIRPORT}'"}}
    notes:                              # follows the documents of the collection Notes, each node those of its airport
      source: {documents: ops/Notes, where: "origin = '${AIRPORT}'"}
      columns: {origin: varchar, tailnum: varchar, minutes: bigint, text: varchar}
    gate_events:                        # follows the keyed table `gates`, on every node all of it
      source: {table: gates}
      columns: {value: bigint}
schemas:
  Notes:
    base: notes
    cubes:
      notes:
        caption: Notes
        description: Counts the notes that you save in the database "ops"
        dimensions: {Origin: [origin], Plane: [tailnum]}
        measures: {notes: {count: "*", caption: Notes}, minutes: {sum: minutes, caption: Minutes lost}}
  Gates:
    base: gate_events
    cubes:
      gates:
        caption: Events at gates
        description: Counts what you add to the keyed table "gates"
        dimensions: {Gate: [key]}
        measures: {events: {sum: value, caption: Events}, gates: {count: "*", caption: Gates}}
distribution:
  join-timeout: 30s                     # on a busy machine, a node that starts is silent for longer than the defaults allow
  limits: {suspect: 10s}
  data-cubes:
    flights: {application: ops}
    notes: {application: notes}
  query-cubes:
    nyc:
      caption: Flights out of New York
      applications: {ops: {distributing-levels: [origin], required-nodes: [ewr, jfk, lga]}}
    nyc-notes:
      caption: Notes about flights
      applications: {notes: {distributing-levels: [origin], required-nodes: [ewr, jfk, lga]}}
logging:
  level:                                # the log of three nodes in one terminal would hide the commands that the demo prints
    app_framework.web.access: WARNING
    app_framework.documents: WARNING
    app_framework.distribution: WARNING
management:
  endpoints:
    web: {exposure: {include: ["*"]}}   # for the pages of /studio/application
  endpoint:
    env: {show-values: always}
    health: {show-details: always}      # the part "cluster" says who leads and what may still die
