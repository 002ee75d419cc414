# Made by deploy/manifests from the chart in deploy/helm.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: zot-node
  namespace: zot
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: zot-node}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: zot-node
  namespace: zot
---
# Gives every node a DNS name. Nodes must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: zot-node
  namespace: zot
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: zot-node}
  ports:
    - {name: plane, port: 9090, targetPort: plane}
---
# Nodes agree on membership with Raft; their disks hold that state and the blob cache. Images are in the bucket, their metadata in the database.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zot-node
  namespace: zot
spec:
  # More than `cluster.nodes` names is fine: a node that is not listed joins by itself. When going below it, `zot cluster remove` the last ones: scaled
  # up again, with the same volumes, they join as new ones.
  replicas: 3
  serviceName: zot-node
  # A quorum must be up before any of them is ready.
  podManagementPolicy: Parallel
  # A new pod has a new address, and DNS caches may give the old one for this long. Until then, an update leaves the next node alone.
  minReadySeconds: 30
  selector:
    matchLabels: {app.kubernetes.io/name: zot-node}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: zot-node
    spec:
      serviceAccountName: zot-node
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 75
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/name: zot-node
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
      affinity:
        podAntiAffinity:
          # Two nodes on one machine would be lost together, and with them the quorum.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: zot-node}
      containers:
        - name: node
          image: localhost/zot:latest
          imagePullPolicy: IfNotPresent
          command: ["zot-node", "serve", "/etc/zot/config.json", "--advertise", "$(POD_NAME).zot-node:9090"]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          envFrom:
            - secretRef: {name: zot-aws, optional: true}
          ports:
            - {name: plane, containerPort: 9090}
            - {name: metrics, containerPort: 9464}
          # A day: existing images may have to be adopted first, however many there are. If startup fails, the process exits on its own.
          startupProbe:
            exec: {command: ["sh", "-c", "exec zot cluster status /etc/zot/config.json --node $POD_NAME.zot-node:9090 --ready"]}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 43200
          readinessProbe:
            exec: {command: ["sh", "-c", "exec zot cluster status /etc/zot/config.json --node $POD_NAME.zot-node:9090 --ready"]}
            # Before Kubernetes 1.34, updates ignore minReadySeconds with `Parallel`. This delay makes the same pause.
            initialDelaySeconds: 35
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          # Only whether it listens: a node without its peers is not helped by a restart.
          livenessProbe:
            tcpSocket: {port: plane}
            periodSeconds: 10
            failureThreshold: 6
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/zot, readOnly: true}
            - {name: data, mountPath: /var/lib/zot}
      volumes:
        - name: config
          secret: {secretName: zot-config}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
