# Kustomize adds a hash to the name of the secret. This tells it that the PodMonitor has the name too.
nameReference:
  - kind: Secret
    fieldSpecs: [{kind: PodMonitor, path: spec/podMetricsEndpoints/authorization/credentials/name}]
