# kubectl apply -k .      docs/how-to/run-in-containers.md has the steps before it
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [store.yaml, ingress.yaml, network-policy.yaml]      # and pod-monitor.yaml, with the Prometheus Operator
configurations: [name-references.yaml]
configMapGenerator:
  - name: store-config
    files: [application.yml=node.yml]
secretGenerator:
  - name: store-secrets
    envs: [secrets.env]     # CLUSTER_SECRET, ADMIN_PASSWORD and METRICS_TOKEN. .gitignore keeps it out of git
images:
  - {name: store, newName: registry.example.com/store, newTag: "1"}
