{{- if .Values.cluster.enabled }}
{{- $name := printf "%s-node" (include "zot.fullname" .) }}
{{- $domain := include "zot.nodeDomain" . }}
{{- with .Values.cluster.node -}}
# Nodes agree on membership with Raft; their disks hold that state and the blob cache. Images are in the bucket, their metadata in the database.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ include "zot.namespace" $ }}
spec:
  # More than `cluster.nodes` names is fine: a node that is not listed joins by itself. When going below it, `zot cluster remove` the last ones: scaled
  # up again, with the same volumes, they join as new ones.
  replicas: {{ .replicas }}
  serviceName: {{ $name }}
  # A quorum must be up before any of them is ready.
  podManagementPolicy: Parallel
  # A new pod has a new address, and DNS caches may give the old one for this long. Until then, an update leaves the next node alone.
  minReadySeconds: 30
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}
        {{- with $.Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with include "zot.clusterAnnotations" $ | trim }}
      annotations: {{- . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 75
      {{- with include "zot.placement" $ | trim }}{{ . | nindent 6 }}{{ end }}
      securityContext:
        {{- include "zot.podSecurity" (dict "root" $ "hasVolume" true) | nindent 8 }}
      topologySpreadConstraints:
        {{- include "zot.spread" (dict "root" $ "name" $name "keys" (list "topology.kubernetes.io/zone")) | nindent 8 }}
      affinity:
        {{- with $.Values.affinity }}{{ tpl (toYaml .) $ | nindent 8 }}{{ end }}
        {{- if not (hasKey ($.Values.affinity | default dict) "podAntiAffinity") }}
        podAntiAffinity:
          # Two nodes on one machine would be lost together, and with them the quorum.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: {{ $name }}}
        {{- end }}
      containers:
        - name: node
          image: {{ include "zot.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: ["zot-node", "serve", "/etc/zot/config.json", "--advertise", "$(POD_NAME).{{ $domain }}:9090"]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- with $.Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with $.Values.cluster.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ . }}}
          {{- end }}
          ports:
            - {name: plane, containerPort: 9090}
            - {name: metrics, containerPort: 9464}
          # A day: existing images may have to be adopted first, however many there are. If startup fails, the process exits on its own.
          startupProbe:
            exec: {command: ["sh", "-c", "exec zot cluster status /etc/zot/config.json --node $POD_NAME.{{ $domain }}:9090 --ready"]}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 43200
          readinessProbe:
            exec: {command: ["sh", "-c", "exec zot cluster status /etc/zot/config.json --node $POD_NAME.{{ $domain }}:9090 --ready"]}
            {{- if semverCompare "<1.34.0-0" $.Capabilities.KubeVersion.Version }}
            # Before Kubernetes 1.34, updates ignore minReadySeconds with `Parallel`. This delay makes the same pause.
            initialDelaySeconds: 35
            {{- end }}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          # Only whether it listens: a node without its peers is not helped by a restart.
          livenessProbe:
            tcpSocket: {port: plane}
            periodSeconds: 10
            failureThreshold: 6
          resources: {{- toYaml .resources | nindent 12 }}
          securityContext: {{- include "zot.containerSecurity" $ | nindent 12 }}
          volumeMounts:
            {{- include "zot.clusterMounts" $ | nindent 12 }}
            - {name: data, mountPath: /var/lib/zot}
      volumes: {{- include "zot.clusterVolumes" $ | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .storageClassName }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .storage }}}
---
# Gives every node a DNS name. Nodes must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ include "zot.namespace" $ }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: {{ $name }}}
  ports:
    - {name: plane, port: 9090, targetPort: plane}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ include "zot.namespace" $ }}
  {{- with .serviceAccountAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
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
{{- end }}
{{- end }}
