# For a node that others can reach: everybody logs in, and whoever did sees what is behind "UP".
#   ADMIN_PASSWORD=... af run --profile secure
# For other machines, add BIND_ADDRESS=0.0.0.0 and APP_SERVER_SSL_CERTIFICATE=node.pem; see docs/how-to/secure-a-node.md
# A cluster needs a secret of its own as well: cluster: {secret: "${CLUSTER_SECRET}"}, made with `af security secret`.
server:
  address: "${BIND_ADDRESS:127.0.0.1}"
security:
  users:
    admin: {password: "${ADMIN_PASSWORD}", roles: [admin]}        # the hash from `af security hash`, or the password
  access-rules:
    - {path: /actuator/prometheus, methods: [GET], role: reader}  # a scraper need not be an admin
management:
  endpoints:
    web: {exposure: {include: [health, info, loggers, metrics, prometheus]}}
  endpoint:
    health: {show-details: when-authorized}
