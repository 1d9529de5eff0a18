# For three nodes on one machine that form a cluster: it survives the death of any one of them. Each holds the flights out of
# one airport as its data cube `flights`, and answers for all of them as the query cube `nyc`. Each in its own terminal:
#   AIRPORT=EWR af node start sample_app.main:app --profile three-nodes --name ewr --port 8080
#   AIRPORT=JFK af node start sample_app.main:app --profile three-nodes --name jfk --port 8081 --peer localhost:8080
#   AIRPORT=LGA af node start sample_app.main:app --profile three-nodes --name lga --port 8082 --peer localhost:8080
#   af cluster status
# The first one founds the cluster. Each keeps what it knows in .app/<name> and comes back to the others by itself, so
# a second start needs no --peer. The cube `nyc` answers nothing before all three have joined (`required-nodes`).
# On machines of their own they need a secret too: docs/how-to/secure-a-node.md
cluster:
  id: nyc-ops
documents:
  databases:
    ops: {replication-factor: 3}        # notes about flights and planes, which every node has and accepts
tables:
  gates: {copies: 2}                    # events by gate, such as JFK-B22: every node counts them with an atomic `add`
database:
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
        dimensions: {Origin: [origin], Plane: [tailnum]}
        measures: {notes: {count: "*"}, minutes: {sum: minutes, caption: Minutes lost}}
  Gates:
    base: gate_events
    cubes:
      gates:
        caption: Events at gates
        dimensions: {Gate: [key]}
        measures: {events: {sum: value, caption: Events}, gates: {count: "*", caption: Gates}}
distribution:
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
