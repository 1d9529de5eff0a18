# What a node needs on Kubernetes. It is read after the application.yml of the image, which has your model.
app:
  data-dir: /data
  lifecycle:
    start-timeout: 10m      # the startup probe limits the start
    drain-delay: 5s         # until all load balancers know that the pod stops. The whole stop takes less than 30 s
server:
  address: 0.0.0.0                                    # as APP_SERVER_ADDRESS of the image, which takes precedence
  port: 8080
  allowed-hosts: [store-http, store.example.com]      # the names that clients use
  ssl.enabled: false                                  # the Ingress ends TLS. Remove this to give nodes a certificate
  # The Ingress tells the node that clients use HTTPS. Narrow this to the network of your pods.
  forwarded-headers.trusted: [10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.168.0.0/16, "fc00::/7"]
management:
  endpoints.web.exposure.include: [health, info, metrics, prometheus]
  endpoint.health: {show-details: when-authorized, probes.add-additional-paths: true}
security:
  users: {admin: {password: "${ADMIN_PASSWORD}", roles: [admin], groups: [monitoring]}}
  tokens: {prometheus: {token: "${METRICS_TOKEN}", groups: [monitoring]}}      # no role, so it reads no data
  access-rules: [{path: /actuator/prometheus, methods: [GET], role: none, groups: [monitoring]}]
cluster:
  id: store
  secret: "${CLUSTER_SECRET}"                         # nodes also encrypt their traffic with it
  node.name: "${POD_NAME}"
  advertise: "${POD_NAME}.store"                      # the host name of a pod alone is unknown to the others
  bootstrap-expect: 3
  peers: ["store-0.store:8080", "store-1.store:8080", "store-2.store:8080"]
database:
  path: /data/cubes.duckdb      # the tables of the cubes are there again after a restart. Queries spill beside it
