apiVersion: v1
kind: Service
metadata: {name: store}
spec:
  clusterIP: None
  publishNotReadyAddresses: true      # nodes reach each other before they are ready, and while they stop
  selector: {app: store}
  ports: [{name: http, port: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: store-http}          # for clients: only pods that are ready
spec:
  selector: {app: store}
  ports: [{name: http, port: 80, targetPort: http}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: store}
spec:
  maxUnavailable: 1                   # three nodes decide while one of them is away
  selector: {matchLabels: {app: store}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: store}
spec:
  serviceName: store
  replicas: 3
  podManagementPolicy: OrderedReady   # with Parallel, an update takes a second node while one is down
  minReadySeconds: 30                 # for its copies to catch up, before the next pod is replaced
  selector: {matchLabels: {app: store}}
  template:
    metadata: {labels: {app: store}}
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false     # nodes never call the API of Kubernetes
      securityContext:                # with that of the container, this passes Pod Security "restricted"
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:      # the loss of a machine is the loss of one node
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector: {matchLabels: {app: store}}
        - maxSkew: 1                  # and so is the loss of a zone, if the cluster has three
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: store}}
      containers:
        - name: node
          image: store                # from the Dockerfile of `af new`, whose command starts your application
          env:
            - {name: APP_CONFIG_ADDITIONAL_LOCATION, value: /etc/store/}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: TMPDIR, value: /tmp}
            - {name: CLUSTER_SECRET, valueFrom: {secretKeyRef: {name: store-secrets, key: CLUSTER_SECRET}}}
            - {name: ADMIN_PASSWORD, valueFrom: {secretKeyRef: {name: store-secrets, key: ADMIN_PASSWORD}}}
            - {name: METRICS_TOKEN, valueFrom: {secretKeyRef: {name: store-secrets, key: METRICS_TOKEN}}}
          ports: [{name: http, containerPort: 8080}]
          startupProbe:               # ends when the port is open, which takes as long as loading files
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: temporary, mountPath: /tmp}
            - {name: config, mountPath: /etc/store}
      volumes:
        - {name: temporary, emptyDir: {sizeLimit: 10Gi}}
        - {name: config, configMap: {name: store-config}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}
