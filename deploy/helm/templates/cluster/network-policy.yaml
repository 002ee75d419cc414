{{- if and .Values.cluster.enabled .Values.cluster.networkPolicy }}
{{- $name := include "zot.fullname" . -}}
# The internal plane is for gateways and nodes only.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-node
  namespace: {{ include "zot.namespace" . }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}-node}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: {{ $name }}-gateway}
        - podSelector:
            matchLabels: {app.kubernetes.io/name: {{ $name }}-node}
      ports:
        - {protocol: TCP, port: plane}
    # Prometheus, in whichever namespace it runs.
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels: {app.kubernetes.io/name: prometheus}
      ports:
        - {protocol: TCP, port: metrics}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-gateway
  namespace: {{ include "zot.namespace" . }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}-gateway}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {protocol: TCP, port: http}
      {{- with dig "trustedProxies" "from" list .Values.cluster.gateway }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels: {app.kubernetes.io/name: prometheus}
      ports:
        - {protocol: TCP, port: metrics}
{{- end }}
