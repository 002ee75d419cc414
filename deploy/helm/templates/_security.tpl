{{/* Prints the pod security context `context`. On OpenShift, it lacks the chart's ID: restricted-v2 refuses IDs outside the namespace's range. */}}
{{- define "zot.withAssignedIds" -}}
{{- $openshift := .root.Values.openshift }}
{{- if kindIs "invalid" $openshift }}
{{- $openshift = .root.Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- else if not (kindIs "bool" $openshift) }}
{{- fail "openshift: must be true, false or null" }}
{{- end }}
{{- $context := deepCopy .context }}
{{- range $key := list "runAsUser" "runAsGroup" "fsGroup" }}
{{- if and $openshift (eq (int (get $context $key)) 10001) }}{{ $_ := unset $context $key }}{{ end }}
{{- end }}
{{- toYaml $context }}
{{- end }}

{{/* The security context of gateways, nodes (`hasVolume`) and the test pod. It meets the restricted Pod Security Standard. */}}
{{- define "zot.podSecurity" -}}
{{- $context := dict "runAsNonRoot" true "runAsUser" 10001 "runAsGroup" 10001 "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if .hasVolume }}
{{- $context = merge $context (dict "fsGroup" 10001 "fsGroupChangePolicy" "OnRootMismatch") }}
{{- end }}
{{- range $key, $value := .root.Values.cluster.podSecurityContext }}{{ $_ := set $context $key $value }}{{ end }}
{{- include "zot.withAssignedIds" (dict "root" .root "context" $context) }}
{{- end }}

{{- define "zot.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}
