# For a node on your own machine: all actuator endpoints are open, so do not use it in production.
#   af run sample_app.main:app --profile dev
management:
  endpoints:
    web: {exposure: {include: ["*"]}}
  endpoint:
    env: {show-values: always}
    health: {show-details: always}
logging:
  level:
    app_framework: debug
