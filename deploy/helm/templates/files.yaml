{{- if and .Values.mountConfig .Values.configFiles }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-config
  namespace: {{ include "zot.namespace" . }}
data: {{- toYaml .Values.configFiles | nindent 2 }}
{{- end }}
{{- if and .Values.mountSecret .Values.secretFiles }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-secret
  namespace: {{ include "zot.namespace" . }}
{{- /* Not `stringData`: an upgrade cannot remove a file from that. */}}
data:
  {{- range $name, $content := .Values.secretFiles }}
  {{ $name | quote }}: {{ kindIs "invalid" $content | ternary "" $content | toString | b64enc | quote }}
  {{- end }}
{{- end }}
