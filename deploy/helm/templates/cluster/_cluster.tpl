{{/* What gateways and nodes of a cluster have in common. */}}
{{- define "zot.filesSecret" -}}
{{ .Values.cluster.existingSecret | default (printf "%s-config" (include "zot.fullname" .)) }}
{{- end }}

{{/* What follows the name of its pod in the address of a node. In a certificate, `*` counts only before two more labels. */}}
{{- define "zot.nodeDomain" -}}
{{ include "zot.fullname" . }}-node{{ if .Values.cluster.tlsSecret }}.{{ include "zot.namespace" . }}.svc{{ end }}
{{- end }}

{{- define "zot.clusterMounts" -}}
- {name: config, mountPath: /etc/zot, readOnly: true}
{{- if .Values.cluster.tlsSecret }}
- {name: tls, mountPath: /etc/zot-tls, readOnly: true}
{{- end }}
{{- range .Values.externalSecrets }}
- {name: {{ .secretName }}, mountPath: {{ .mountPath }}, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "zot.clusterVolumes" -}}
- name: config
  secret: {secretName: {{ include "zot.filesSecret" . }}}
{{- if .Values.cluster.tlsSecret }}
- name: tls
  secret: {secretName: {{ .Values.cluster.tlsSecret }}}
{{- end }}
{{- range .Values.externalSecrets }}
- name: {{ .secretName }}
  secret: {secretName: {{ .secretName }}}
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* Spreads the pods called `name` over `keys`, or as the values say. There, a constraint without a selector is for gateways and nodes each. */}}
{{- define "zot.spread" -}}
{{- $selector := dict "labelSelector" (dict "matchLabels" (dict "app.kubernetes.io/name" .name)) }}
{{- $usual := list }}
{{- range .keys }}{{ $usual = append $usual (dict "maxSkew" 1 "topologyKey" . "whenUnsatisfiable" "ScheduleAnyway") }}{{ end }}
{{- $constraints := list }}
{{- range .root.Values.topologySpreadConstraints | default $usual }}
{{- $constraints = append $constraints (hasKey . "labelSelector" | ternary . (merge (deepCopy .) $selector)) }}
{{- end }}
{{- toYaml $constraints }}
{{- end }}

{{/* Restarts pods when their configuration changes. */}}
{{- define "zot.clusterAnnotations" -}}
{{- if not .Values.cluster.existingSecret }}
checksum/files: {{ list (include "zot.clusterConfig" .) .Values.cluster.users .Values.cluster.claimKey | toJson | sha256sum }}
{{- end }}
{{- with .Values.podAnnotations }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The configuration of the user, with what follows from the chart. */}}
{{- define "zot.clusterConfig" -}}
{{- $nodes := printf "%s-node" (include "zot.fullname" .) }}
{{- $first := list }}
{{- /* More nodes join by themselves, so a larger number changes nothing here. */}}
{{- range $index := until (min 3 (int .Values.cluster.node.replicas) | int) }}
{{- $first = append $first (printf "%s-%d.%s:9090" $nodes $index (include "zot.nodeDomain" $)) }}
{{- end }}
{{- $cluster := dict "nodes" $first "claimKeyFile" "/etc/zot/claim.key" "hashKey" (printf "%s/%s" (include "zot.namespace" .) $nodes | sha256sum | trunc 16) }}
{{- if .Values.cluster.tlsSecret }}
{{- $_ := set $cluster "tls" (dict "cert" "/etc/zot-tls/tls.crt" "key" "/etc/zot-tls/tls.key" "cacert" "/etc/zot-tls/ca.crt") }}
{{- end }}
{{- $storage := dict "rootDirectory" "/var/lib/zot" }}
{{- with .Values.cluster.node.blobCache }}
{{- $_ := set $storage "blobCache" (dict "directory" "/var/lib/zot/blob-cache" "size" .) }}
{{- end }}
{{- $http := dict "address" "0.0.0.0" "port" "8080" "limits" (dict "drainTimeout" "60s") }}
{{- with dig "trustedProxies" "networks" list .Values.cluster.gateway }}
{{- if not (and $.Values.cluster.networkPolicy $.Values.cluster.gateway.trustedProxies.from) }}
{{- fail "cluster.gateway.trustedProxies: name the proxies in `from` and keep `cluster.networkPolicy`, or any pod can forge its address" }}
{{- end }}
{{- $_ := set $http "trustedProxies" . }}
{{- end }}
{{- if .Values.cluster.users }}
{{- $_ := set $http "auth" (dict "htpasswd" (dict "path" "/etc/zot/htpasswd")) }}
{{- end }}
{{- $metrics := dict "prometheus" (dict "listen" "0.0.0.0:9464") }}
{{- $made := dict "storage" $storage "http" $http "cluster" $cluster "log" (dict "level" "info") "extensions" (dict "metrics" $metrics) }}
{{- mustMergeOverwrite $made (deepCopy .Values.cluster.config) | toPrettyJson }}
{{- end }}
