# For clients outside Kubernetes. Replace the host name here and in server.allowed-hosts of node.yml.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: store}
spec:
  # ingressClassName: …               # needed if the cluster has no default class
  tls: [{hosts: [store.example.com], secretName: store-tls}]
  rules:
    - host: store.example.com
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: store-http, port: {name: http}}}}
