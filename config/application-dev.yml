# For a node on your own machine: everything can be looked at, nothing is for strangers.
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
