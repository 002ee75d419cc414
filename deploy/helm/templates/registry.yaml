{{- if not (or .Values.cluster.enabled (include "zot.onlyReports" .)) }}
apiVersion: apps/v1
kind: {{ .Values.persistence | ternary "StatefulSet" "Deployment" }}
metadata:
  name: {{ include "zot.fullname" . }}
  namespace: {{ include "zot.namespace" . }}
  labels: {{- include "zot.labels" . | nindent 4 }}
  {{- with .Values.deploymentAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  replicas: {{ .Values.replicaCount }}
  selector:
    matchLabels: {{- include "zot.selector" . | nindent 6 }}
  {{- if .Values.persistence }}
  minReadySeconds: 10
  {{- if .Values.serviceHeadless.enabled }}
  serviceName: {{ include "zot.fullname" . }}-headless
  {{- end }}
  {{- if .Values.pvc.create }}
  volumeClaimTemplates:
    - metadata:
        name: {{ include "zot.volumeName" . }}
      spec:
        # Older values have one mode, by another name.
        accessModes: {{ with .Values.pvc.accessMode }}{{ list . | toJson }}{{ else }}{{ toJson .Values.pvc.accessModes }}{{ end }}
        resources:
          requests: {storage: {{ .Values.pvc.storage }}}
        {{- with .Values.pvc.storageClassName }}
        storageClassName: {{ . | quote }}
        {{- end }}
  {{- end }}
  {{- else }}
  {{- with .Values.strategy }}
  strategy: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  template: {{- include "zot.registryPod" . | nindent 4 }}
{{- end }}
