{{- /*
The last choice for upgradeHold, which the pods read while no value names it. A hook writes it, so it is in no revision's
manifest: neither an upgrade without the value nor a rollback removes it.
*/}}
{{- $name := include "atoll.holdName" . }}
{{- $hold := include "atoll.hold" . }}
{{- $stored := dig "data" "hold" "" (lookup "v1" "ConfigMap" .Release.Namespace $name) }}
{{- if and $hold (ne $hold $stored) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "atoll.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/resource-policy: keep
data:
  hold: {{ quote $hold }}
{{- end }}
