{{/*
The prefix of all names. It is a DNS label that starts with a letter, as a Service's name must, and has at most 40
characters: a StatefulSet's name may have 52, and a pod's name is its node id. A hash keeps altered names distinct.
*/}}
{{- define "atoll.fullname" -}}
{{- $name := .Values.fullnameOverride | default (contains "atoll" .Release.Name | ternary .Release.Name (print .Release.Name "-atoll")) -}}
{{- if regexMatch "^[a-z][-a-z0-9]{0,39}$" $name -}}
{{- $name -}}
{{- else -}}
{{- regexReplaceAll "^[^a-z]+" $name "" | replace "." "-" | trunc 31 | trimSuffix "-" }}-{{ sha256sum $name | trunc 8 -}}
{{- end -}}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "atoll.domain" -}}
{{ include "atoll.fullname" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "atoll.secretName" -}}
{{ .Values.existingSecret | default (include "atoll.fullname" .) }}
{{- end }}

{{- define "atoll.holdName" -}}
{{ include "atoll.fullname" . }}-upgrade-hold
{{- end }}

{{/*
Whether upgrades are held: true, false, or empty if neither the values nor the cluster tell. Dropping a hold raises the format
version for good, so only `upgradeHold: false` does that. Earlier charts kept the hold only in the StatefulSets.
*/}}
{{- define "atoll.hold" -}}
{{- if kindIs "bool" .Values.upgradeHold }}
{{- .Values.upgradeHold }}
{{- else }}
{{- $held := eq "true" (dig "data" "hold" "" (lookup "v1" "ConfigMap" .Release.Namespace (include "atoll.holdName" .))) }}
{{- $sets := list "meta" "server" }}
{{- range .Values.groups }}
{{- $sets = append $sets (print "group" (int .id)) }}
{{- end }}
{{- range $sets }}
{{- $set := lookup "apps/v1" "StatefulSet" $.Release.Namespace (print (include "atoll.fullname" $) "-" .) }}
{{- range dig "spec" "template" "spec" "containers" list $set }}
{{- range .env }}
{{- if and (eq .name "ATOLL_UPGRADE_HOLD") (has (.value | default "" | trim | lower) (list "true" "t" "1")) }}
{{- $held = true }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if $held }}true{{ end }}
{{- end }}
{{- end }}

{{/* Selects the pods of all nodes, and not those of hooks. */}}
{{- define "atoll.selector" -}}
app.kubernetes.io/name: atoll
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "atoll.labels" -}}
{{ include "atoll.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ print .Chart.Name "-" .Chart.Version | replace "+" "_" | quote }}
{{- end }}

{{/* The pod fields that nodes and hooks share. Takes a map of root, the chart's context, and set, the pod's settings. */}}
{{- define "atoll.pod" -}}
automountServiceAccountToken: false
{{- /* Service links would add ATOLL_* variables for a Service called atoll. */}}
enableServiceLinks: false
securityContext: {{- toYaml .root.Values.podSecurityContext | nindent 2 }}
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key, $value := pick .set "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* The container fields that nodes and hooks share. */}}
{{- define "atoll.container" -}}
image: {{ print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
