{{- if not (include "zot.onlyReports" .) }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "zot.fullname" . }}
  namespace: {{ include "zot.namespace" . }}
  labels: {{- include "zot.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- if and .Values.service.clusterIP (eq .Values.service.type "ClusterIP") }}
  clusterIP: {{ .Values.service.clusterIP }}
  {{- end }}
  {{- range $key := list "internalTrafficPolicy" "externalTrafficPolicy" "trafficDistribution" }}
  {{- with get $.Values.service $key }}
  {{ $key }}: {{ . }}
  {{- end }}
  {{- end }}
  selector: {{- include "zot.clientSelector" . | nindent 4 }}
  ports:
    - name: {{ include "zot.clientPort" . }}
      port: {{ .Values.service.port }}
      targetPort: {{ include "zot.clientPort" . }}
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- if and .Values.persistence .Values.serviceHeadless.enabled (not .Values.cluster.enabled) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "zot.fullname" . }}-headless
  namespace: {{ include "zot.namespace" . }}
  labels: {{- include "zot.labels" . | nindent 4 }}
  {{- with .Values.serviceHeadless.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "zot.selector" . | nindent 4 }}
  ports:
    - {name: zot, port: {{ .Values.serviceHeadless.port }}, targetPort: zot}
{{- end }}
{{- end }}
