{{- if and (include "zot.onlyReports" .) (or (not .Values.reporter.enabled) .Values.cluster.enabled) }}
{{- fail "reporter.only: needs reporter.enabled, and excludes cluster.enabled" }}
{{- end }}
{{- if (.Values.reporter).enabled }}
{{- $reporter := .Values.reporter }}
{{- $name := include "zot.reporterName" . }}
{{- $namespace := include "zot.namespace" . }}
{{- $registry := required "reporter.registry: set it to the registry's URL" $reporter.registry }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels: {{- include "zot.labels" . | nindent 4 }}
{{- range $scope := $reporter.namespaces | default (list "") }}
{{- $role := empty $scope | ternary "ClusterRole" "Role" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $role }}
metadata:
  name: {{ $namespace }}-{{ $name }}
  {{- with $scope }}
  namespace: {{ quote . }}
  {{- end }}
  labels: {{- include "zot.labels" $ | nindent 4 }}
rules:
  - {verbs: [list], apiGroups: [""], resources: [pods, replicationcontrollers]}
  - {verbs: [list], apiGroups: [apps], resources: [controllerrevisions, daemonsets, deployments, replicasets, statefulsets]}
  - {verbs: [list], apiGroups: [batch], resources: [cronjobs, jobs]}
  {{- range $reporter.customResources }}
  - {verbs: [list], apiGroups: [{{ splitList "/" . | first | quote }}], resources: [{{ base . | quote }}]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $role }}Binding
metadata:
  name: {{ $namespace }}-{{ $name }}
  {{- with $scope }}
  namespace: {{ quote . }}
  {{- end }}
  labels: {{- include "zot.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $role }}, name: {{ $namespace }}-{{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ $namespace }}}
{{- end }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels: {{- include "zot.labels" . | nindent 4 }}
spec:
  schedule: {{ required "reporter.schedule: set it, or upgrade with --reset-then-reuse-values" $reporter.schedule | quote }}
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 2
      # A job that hangs would hold up all later ones.
      activeDeadlineSeconds: 900
      template:
        metadata:
          # Not the registry's labels, which its Service selects.
          labels: {app.kubernetes.io/name: {{ $name }}, app.kubernetes.io/instance: {{ quote .Release.Name }}}
          {{- with $reporter.podAnnotations }}
          annotations: {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          restartPolicy: Never
          serviceAccountName: {{ $name }}
          {{- with include "zot.placement" . | trim }}{{ . | nindent 10 }}{{ end }}
          securityContext: {{- include "zot.podSecurity" (dict "root" .) | nindent 12 }}
          containers:
            - name: reporter
              image: {{ include "zot.image" . | quote }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              command: [zot, in-use, kubernetes]
              args:
                - {{ required "reporter.source: set it to a name that no other cluster has" $reporter.source | quote }}
                - {{ print "--registry=" $registry | quote }}
                - {{ print "--login=" (required "reporter.login: set it to the robot, such as robot+team-a+prod" $reporter.login) | quote }}
                - --password-file=/login/password
                {{- if $reporter.caSecret }}
                - --ca-file=/login/ca.crt
                {{- end }}
                {{- range $reporter.namespaces }}
                - {{ print "--namespace=" . | quote }}
                {{- end }}
                {{- range $reporter.customResources }}
                - {{ print "--resource=" . | quote }}
                {{- end }}
                {{- range $reporter.extraArgs }}
                - {{ quote . }}
                {{- end }}
              {{- with $reporter.env }}
              env: {{- toYaml . | nindent 16 }}
              {{- end }}
              resources: {{- toYaml $reporter.resources | nindent 16 }}
              securityContext: {{- include "zot.containerSecurity" . | nindent 16 }}
              volumeMounts:
                - {name: login, mountPath: /login, readOnly: true}
          volumes:
            - name: login
              projected:
                sources:
                  {{- with $reporter.passwordSecret }}
                  - secret: {name: {{ quote . }}, items: [{key: password, path: password}]}
                  {{- else }}
                  # With its own audience, the registry cannot use this token at the API server.
                  - serviceAccountToken: {path: password, audience: {{ $reporter.audience | default $registry | quote }}, expirationSeconds: 3600}
                  {{- end }}
                  {{- with $reporter.caSecret }}
                  - secret: {name: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}
                  {{- end }}
{{- end }}
