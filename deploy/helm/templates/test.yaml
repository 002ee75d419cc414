{{- if not (include "zot.onlyReports" .) }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "zot.fullname" . }}-test
  namespace: {{ include "zot.namespace" . }}
  labels: {{- include "zot.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  {{- with include "zot.placement" . | trim }}{{ . | nindent 2 }}{{ end }}
  # Enough for the strictest of the Pod Security Standards.
  securityContext:
    {{- include "zot.podSecurity" (dict "root" .) | nindent 4 }}
  containers:
    - name: ready
      image: "{{ .Values.test.image.repository }}:{{ .Values.test.image.tag }}"
      {{- $scheme := include "zot.clientScheme" . | lower }}
      command: [wget, -q, -O, "-", --no-check-certificate, "{{ $scheme }}://{{ include "zot.fullname" . }}:{{ .Values.service.port }}/readyz"]
      securityContext: {{- include "zot.containerSecurity" . | nindent 8 }}
{{- end }}
