{{- if and .Values.serviceAccount.create (not .Values.cluster.enabled) (not (include "zot.onlyReports" .)) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "zot.serviceAccountName" . }}
  namespace: {{ include "zot.namespace" . }}
  labels: {{- include "zot.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
