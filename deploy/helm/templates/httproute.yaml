{{- if .Values.httproute.enabled }}
{{- $own := .Values.httproute.gateway }}
{{- if not (or .Values.httproute.parentRefs $own.className) }}
{{- fail "httproute.parentRefs: name the gateway to attach to, such as [{name: my-gateway}], or create one with `httproute.gateway`" }}
{{- end }}
{{- $backend := list (dict "name" (include "zot.fullname" .) "port" .Values.service.port) }}
{{- if $own.className }}
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: {{ include "zot.fullname" . }}
  namespace: {{ include "zot.namespace" . }}
  labels: {{- include "zot.labels" . | nindent 4 }}
spec:
  gatewayClassName: {{ $own.className }}
  listeners:
    {{- range $index, $hostname := .Values.httproute.hostnames }}
    - name: https-{{ $index }}
      protocol: HTTPS
      port: 443
      hostname: {{ $hostname }}
      tls:
        certificateRefs: [{name: {{ $own.tlsSecret }}}]
    {{- else }}
    {{- fail "httproute.hostnames: name the host whose certificate the gateway has" }}
    {{- end }}
---
{{- end }}
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ include "zot.fullname" . }}
  namespace: {{ include "zot.namespace" . }}
  labels:
    {{- include "zot.labels" . | nindent 4 }}
    {{- with .Values.httproute.labels }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with .Values.httproute.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  parentRefs: {{- toYaml (.Values.httproute.parentRefs | default (list (dict "name" (include "zot.fullname" .)))) | nindent 4 }}
  {{- with .Values.httproute.hostnames }}
  hostnames: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range .Values.httproute.rules }}
    - {{- toYaml (set (omit . "backendRefs") "backendRefs" $backend) | nindent 6 }}
    {{- else }}
    - matches:
        - path: {type: {{ .Values.httproute.pathType }}, value: {{ .Values.httproute.path }}}
      backendRefs: {{- toYaml $backend | nindent 8 }}
      # A large layer may take hours. Some implementations end requests after 15 seconds otherwise.
      timeouts: {request: 0s}
    {{- end }}
{{- end }}
