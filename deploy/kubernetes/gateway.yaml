# Made by deploy/manifests from the chart in deploy/helm.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: zot-gateway
  namespace: zot
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: zot-gateway}
---
# Gateways are stateless: any number of them, anywhere.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: zot-gateway
  namespace: zot
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: zot-gateway}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: zot-gateway
    spec:
      automountServiceAccountToken: false
      # More than preStop and `http.limits.drainTimeout` together, so that requests in progress can finish.
      terminationGracePeriodSeconds: 75
      securityContext:
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/name: zot-gateway
          maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
        - labelSelector:
            matchLabels:
              app.kubernetes.io/name: zot-gateway
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: gateway
          image: localhost/zot:latest
          imagePullPolicy: IfNotPresent
          command: ["zot-gateway", "serve", "/etc/zot/config.json"]
          ports:
            - {name: http, containerPort: 8080}
            - {name: metrics, containerPort: 9464}
          # Only whether it listens: how long it may then take to serve is for the readiness probe.
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: HTTP}
            periodSeconds: 2
            failureThreshold: 60
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTP}
            periodSeconds: 2
            failureThreshold: 2
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTP}
            periodSeconds: 10
            failureThreshold: 6
          lifecycle:
            # Until every proxy has removed this pod from its endpoints.
            preStop:
              exec: {command: ["sleep", "5"]}
          resources:
            limits:
              memory: 6Gi
            requests:
              cpu: 250m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/zot, readOnly: true}
      volumes:
        - name: config
          secret: {secretName: zot-config}
