# Nodes believe the X-Forwarded-… headers of every pod that reaches them (node.yml), so only these pods may.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: store}
spec:
  podSelector: {matchLabels: {app: store}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app: store}}}]      # every port: nodes choose those of their NATS servers
    - from:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: ingress}}        # your Ingress controller
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}     # your Prometheus
        - podSelector: {matchLabels: {store-client: "true"}}                              # clients in this namespace
      ports: [{port: 8080, protocol: TCP}]
