{{/* Names and labels as those of zot's chart, so that a release of it can be upgraded to this one. */}}
{{- define "zot.name" -}}
{{ .Values.nameOverride | default .Chart.Name | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- define "zot.fullname" -}}
{{- $name := .Values.nameOverride | default .Chart.Name }}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- .Values.fullnameOverride | default $full | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- define "zot.namespace" -}}
{{ .Values.namespace | default .Release.Namespace }}
{{- end }}

{{- define "zot.selector" -}}
app.kubernetes.io/name: {{ include "zot.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "zot.labels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{ include "zot.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "zot.serviceAccountName" -}}
{{- $made := .Values.serviceAccount.create | ternary (include "zot.fullname" .) "default" }}
{{- .Values.serviceAccount.name | default $made }}
{{- end }}

{{/* Not empty if the values name zot's own image, by its repository or by one of its tags alone. Our tags have no v. */}}
{{- define "zot.namesZotsImage" -}}
{{- with .Values.image }}
{{- $repository := .repository | default "" }}
{{- if or (hasPrefix "ghcr.io/project-zot/zot" $repository) (and (not $repository) (regexMatch "^v[12]\\.[0-9]+\\.[0-9]+" (toString .tag))) }}true{{ end }}
{{- end }}
{{- end }}

{{- define "zot.image" -}}
{{- $image := include "zot.namesZotsImage" . | empty | ternary .Values.image dict }}
{{- $config := .Values.cluster.enabled | ternary .Values.cluster.config (.Values.mountConfig | ternary .Values.configFiles dict) }}
{{- $scans := regexMatch "(?i)\\bcve\"?\\s*[:=\\]]" (toYaml $config) }}
{{- $tag := and $scans .Chart.Annotations.trivyTag | default .Chart.AppVersion }}
{{- $image.repository | default .Chart.Annotations.image }}:{{ $image.tag | default $tag }}
{{- end }}

{{/* The pods that serve clients: the gateways of a cluster, or the single registry. */}}
{{- define "zot.clientSelector" -}}
{{- if .Values.cluster.enabled -}}
app.kubernetes.io/name: {{ include "zot.fullname" . }}-gateway
{{- else -}}
{{ include "zot.selector" . }}
{{- end }}
{{- end }}

{{/* The name of the port that clients reach. */}}
{{- define "zot.clientPort" -}}
{{ .Values.cluster.enabled | ternary "http" "zot" }}
{{- end }}

{{/* HTTP or HTTPS, as that port speaks. */}}
{{- define "zot.clientScheme" -}}
{{ if and .Values.cluster.enabled (dig "http" "tls" "" .Values.cluster.config) }}HTTPS{{ else }}{{ .Values.httpGet.scheme }}{{ end }}
{{- end }}

{{/* The name of a CronJob has at most 52 characters. */}}
{{- define "zot.reporterName" -}}
{{ include "zot.fullname" . | trunc 43 | trimSuffix "-" }}-reporter
{{- end }}

{{/* Not empty if the release has no registry. After `--reuse-values`, `reporter` may be absent. */}}
{{- define "zot.onlyReports" -}}
{{ if (.Values.reporter).only }}true{{ end }}
{{- end }}
