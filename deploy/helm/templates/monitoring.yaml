{{- if and .Values.metrics.enabled .Values.metrics.serviceMonitor.enabled }}
{{- range .Values.cluster.enabled | ternary (list "gateway" "node") list }}
# Lets Prometheus scrape each {{ . }}, whether it is ready or not.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "zot.fullname" $ }}-{{ . }}-metrics
  namespace: {{ include "zot.namespace" $ }}
  labels:
    {{- include "zot.labels" $ | nindent 4 }}
    app.kubernetes.io/component: metrics
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: {{ include "zot.fullname" $ }}-{{ . }}}
  ports:
    - {name: metrics, port: 9464, targetPort: metrics}
---
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "zot.fullname" . }}
  namespace: {{ include "zot.namespace" . }}
  labels:
    {{- include "zot.labels" . | nindent 4 }}
    app.kubernetes.io/component: metrics
spec:
  {{- with .Values.metrics.serviceMonitor.jobLabel }}
  jobLabel: {{ . }}
  {{- end }}
  selector:
    matchLabels: {{- include "zot.selector" . | nindent 6 }}
  endpoints:
    - port: {{ .Values.cluster.enabled | ternary "metrics" "zot" }}
      {{- with .Values.metrics.serviceMonitor }}
      interval: {{ .interval }}
      path: {{ .path }}
      {{- if $.Values.metrics.prometheusRule.enabled }}
      # The alerts select this job name.
      relabelings: [{targetLabel: job, replacement: zot}]
      {{- end }}
      {{- with .scrapeTimeout }}
      scrapeTimeout: {{ . }}
      {{- end }}
      {{- with .scheme }}
      scheme: {{ . }}
      {{- end }}
      {{- if and .basicAuth (not $.Values.cluster.enabled) }}
      basicAuth:
        username: {name: {{ .basicAuth.secretName }}, key: {{ .basicAuth.usernameKey | default "username" }}}
        password: {name: {{ .basicAuth.secretName }}, key: {{ .basicAuth.passwordKey | default "password" }}}
      {{- end }}
      {{- end }}
{{- end }}
{{- if .Values.metrics.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "zot.fullname" . }}
  namespace: {{ include "zot.namespace" . }}
  labels:
    {{- include "zot.labels" . | nindent 4 }}
    {{- with .Values.metrics.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- .Files.Get "files/rules.yml" | nindent 2 }}
{{- end }}
