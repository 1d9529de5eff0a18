# For the Prometheus Operator. Add this file to the resources in kustomization.yaml if the cluster has it.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: store}
spec:
  jobLabel: app       # the job is called `store`, and not NAMESPACE/store
  selector: {matchLabels: {app: store}}
  podMetricsEndpoints:
    - port: http
      path: /actuator/prometheus
      authorization: {type: Bearer, credentials: {name: store-secrets, key: METRICS_TOKEN}}
