{{- if and .Values.cluster.enabled (not .Values.cluster.existingSecret) }}
{{- if not (and (dig "storage" "storageDriver" "" .Values.cluster.config) (dig "storage" "cacheDriver" "" .Values.cluster.config)) }}
{{- fail "cluster.config.storage: a cluster needs a bucket (`storageDriver`) and a database (`cacheDriver`): see docs/guides/storage.md" }}
{{- end }}
{{- if not .Values.cluster.claimKey }}
{{- fail "cluster.claimKey: set a secret for gateways and nodes. `openssl rand -hex 32` prints one" }}
{{- end }}
{{- if not (or .Values.cluster.users (dig "http" "auth" "" .Values.cluster.config)) }}
{{- fail "cluster.users: name the first users, or everybody may push and delete. `printf 'alice:%s\\n' \"$(openssl passwd -6)\"` prints a line for one" }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "zot.filesSecret" . }}
  namespace: {{ include "zot.namespace" . }}
  labels: {{- include "zot.labels" . | nindent 4 }}
stringData:
  config.json: {{ include "zot.clusterConfig" . | toJson }}
  claim.key: {{ .Values.cluster.claimKey | quote }}
  htpasswd: {{ .Values.cluster.users | toJson }}
{{- end }}
