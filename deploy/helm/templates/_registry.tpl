{{/* The pods of a single registry, for its Deployment or StatefulSet. */}}
{{- define "zot.volumeName" -}}
{{- if .Values.persistence }}{{ .Values.pvc.name | default (printf "%s-pvc" .Release.Name) }}{{ else }}data{{ end }}
{{- end }}

{{- define "zot.probe" -}}
httpGet:
  path: {{ .path }}
  port: {{ .root.Values.httpGet.port }}
  scheme: {{ .root.Values.httpGet.scheme }}
  {{- with .root.Values.authHeader }}
  httpHeaders: [{name: Authorization, value: Basic {{ . }}}]
  {{- end }}
{{- end }}

{{- define "zot.registryPod" -}}
metadata:
  labels:
    {{- include "zot.selector" . | nindent 4 }}
    {{- with .Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
    # A change of the files is a change of the pods.
    checksum/files: {{ toJson (list .Values.configFiles .Values.secretFiles) | sha256sum }}
    {{- if .Values.forceRoll }}
    rollme: {{ randAlphaNum 5 | quote }}
    {{- end }}
spec:
  serviceAccountName: {{ include "zot.serviceAccountName" . }}
  {{- with .Values.podSecurityContext }}
  securityContext: {{- include "zot.withAssignedIds" (dict "root" $ "context" .) | nindent 4 }}
  {{- end }}
  {{- with include "zot.placement" . | trim }}{{ . | nindent 2 }}{{ end }}
  {{- with .Values.affinity }}
  affinity: {{- tpl (toYaml .) $ | nindent 4 }}
  {{- end }}
  {{- with .Values.topologySpreadConstraints }}
  topologySpreadConstraints: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.initContainers }}
  initContainers: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: {{ .Chart.Name }}
      image: {{ include "zot.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      {{- with .Values.extraArgs }}
      args: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.env }}
      env: {{- toYaml . | nindent 8 }}
      {{- end }}
      ports:
        - {name: zot, containerPort: {{ .Values.httpGet.port }}}
      startupProbe:
        {{- include "zot.probe" (dict "root" . "path" "/startupz") | nindent 8 }}
        {{- $startup := deepCopy .Values.startupProbe }}
        {{- /* Copies of zot's values have its default, which would end the first start after half a minute. */}}
        {{- if eq (int $startup.failureThreshold) 3 }}{{ $_ := set $startup "failureThreshold" 8640 }}{{ end }}
        {{- toYaml $startup | nindent 8 }}
      readinessProbe:
        {{- include "zot.probe" (dict "root" . "path" "/readyz") | nindent 8 }}
      livenessProbe:
        {{- include "zot.probe" (dict "root" . "path" "/livez") | nindent 8 }}
      {{- with .Values.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.securityContext }}
      securityContext: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts:
        - {name: {{ include "zot.volumeName" . }}, mountPath: /var/lib/registry}
        {{- if .Values.mountConfig }}
        - {name: {{ .Release.Name }}-config, mountPath: /etc/zot}
        {{- end }}
        {{- if .Values.mountSecret }}
        - {name: {{ .Release.Name }}-secret, mountPath: /secret}
        {{- end }}
        {{- range .Values.externalSecrets }}
        - {name: {{ .secretName }}, mountPath: {{ .mountPath }}}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
    {{- with .Values.extraContainers }}{{ toYaml . | nindent 4 }}{{ end }}
  volumes:
    {{- if not .Values.persistence }}
    - {name: data, emptyDir: {}}
    {{- else if not .Values.pvc.create }}
    - name: {{ include "zot.volumeName" . }}
      persistentVolumeClaim: {claimName: {{ include "zot.volumeName" . }}}
    {{- end }}
    {{- if .Values.mountConfig }}
    - name: {{ .Release.Name }}-config
      configMap: {name: {{ .Release.Name }}-config}
    {{- end }}
    {{- if .Values.mountSecret }}
    - name: {{ .Release.Name }}-secret
      secret: {secretName: {{ .Release.Name }}-secret}
    {{- end }}
    {{- range .Values.externalSecrets }}
    - name: {{ .secretName }}
      secret: {secretName: {{ .secretName }}}
    {{- end }}
    {{- with .Values.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}
