{{- if .Values.cluster.enabled }}
{{- $name := printf "%s-gateway" (include "zot.fullname" .) }}
{{- $account := .Values.cluster.gateway.serviceAccount | default dict }}
{{- $accountName := $account.name | default (and $account.create $name) }}
{{- with .Values.cluster.gateway -}}
# Gateways are stateless: any number of them, anywhere.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ include "zot.namespace" $ }}
spec:
  {{- if not .autoscaling.enabled }}
  replicas: {{ .replicas }}
  {{- end }}
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}
        {{- with $.Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with include "zot.clusterAnnotations" $ | trim }}
      annotations: {{- . | nindent 8 }}
      {{- end }}
    spec:
      {{- with $accountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      automountServiceAccountToken: false
      # More than preStop and `http.limits.drainTimeout` together, so that requests in progress can finish.
      terminationGracePeriodSeconds: 75
      {{- with include "zot.placement" $ | trim }}{{ . | nindent 6 }}{{ end }}
      securityContext:
        {{- include "zot.podSecurity" (dict "root" $) | nindent 8 }}
      {{- with $.Values.affinity }}
      affinity: {{- tpl (toYaml .) $ | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- include "zot.spread" (dict "root" $ "name" $name "keys" (list "kubernetes.io/hostname" "topology.kubernetes.io/zone")) | nindent 8 }}
      containers:
        - name: gateway
          image: {{ include "zot.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: ["zot-gateway", "serve", "/etc/zot/config.json"]
          {{- with $.Values.env }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ . }}}
          {{- end }}
          ports:
            - {name: http, containerPort: 8080}
            - {name: metrics, containerPort: 9464}
          # Only whether it listens: how long it may then take to serve is for the readiness probe.
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: {{ include "zot.clientScheme" $ }}}
            periodSeconds: 2
            failureThreshold: 60
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: {{ include "zot.clientScheme" $ }}}
            periodSeconds: 2
            failureThreshold: 2
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: {{ include "zot.clientScheme" $ }}}
            periodSeconds: 10
            failureThreshold: 6
          lifecycle:
            # Until every proxy has removed this pod from its endpoints.
            preStop:
              exec: {command: ["sleep", "5"]}
          resources: {{- toYaml .resources | nindent 12 }}
          securityContext: {{- include "zot.containerSecurity" $ | nindent 12 }}
          volumeMounts: {{- include "zot.clusterMounts" $ | nindent 12 }}
      volumes: {{- include "zot.clusterVolumes" $ | nindent 8 }}
{{- if $account.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $accountName }}
  namespace: {{ include "zot.namespace" $ }}
  {{- with $account.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- else if $account.annotations }}
{{- fail "cluster.gateway.serviceAccount.annotations: needs `create: true`" }}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ include "zot.namespace" $ }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
{{- if .autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  namespace: {{ include "zot.namespace" $ }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ $name }}}
  minReplicas: {{ .replicas }}
  maxReplicas: {{ .autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ .autoscaling.targetCPUUtilizationPercentage }}}
{{- end }}
{{- end }}
{{- end }}
