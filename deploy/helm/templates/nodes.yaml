{{- $fullname := include "atoll.fullname" . }}
{{- $single := eq .Values.mode "single" }}

{{- /* Changing either value would replace a running cluster's metadata nodes. */}}
{{- $meta := lookup "apps/v1" "StatefulSet" .Release.Namespace (print $fullname "-meta") }}
{{- $server := lookup "apps/v1" "StatefulSet" .Release.Namespace (print $fullname "-server") }}
{{- if ternary $meta $server $single }}
{{- fail "mode can't be changed: install another release, and import the data" }}
{{- end }}
{{- if $meta }}
{{- range (first $meta.spec.template.spec.containers).env }}
{{- if and (eq .name "ATOLL_BOOTSTRAP_EXPECT") (ne (int .value) (int $.Values.meta.replicas)) }}
{{- fail (printf "meta.replicas can't be changed: the cluster was installed with %s" .value) }}
{{- end }}
{{- end }}
{{- end }}

{{- if $single }}
{{- include "atoll.statefulset" (dict "root" . "role" "server" "set" (set (deepCopy .Values.data) "replicas" 1)) }}
{{- else }}
{{- include "atoll.statefulset" (dict "root" . "role" "meta" "set" .Values.meta) }}
{{- $ids := list }}
{{- range .Values.groups }}
{{- if has (int .id) $ids }}
{{- fail (printf "groups: id %d is used twice" (int .id)) }}
{{- end }}
{{- $ids = append $ids (int .id) }}
{{- include "atoll.statefulset" (dict "root" $ "role" "data" "set" (mergeOverwrite (deepCopy $.Values.data) .)) }}
{{- end }}
{{- if not (has 1 $ids) }}
{{- fail "groups: id 1 is missing, and every cluster has group 1" }}
{{- end }}
{{- end }}
