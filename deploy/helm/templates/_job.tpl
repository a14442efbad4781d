{{/*
A hook that runs one command against the admin API. Takes a map of
  root:   the chart's context
  name:   the suffix of the Job's name
  args:   the command
  env:    further variables
  config: the name of a ConfigMap to mount at /etc/atoll/config, if any
*/}}
{{- define "atoll.job" -}}
{{- $tls := .root.Values.api.tlsSecret }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "atoll.fullname" .root }}-{{ .name }}
  namespace: {{ .root.Release.Namespace | quote }}
  labels: {{- include "atoll.labels" .root | nindent 4 }}
  annotations:
    {{- /* Not after a rollback, which would bring back old limits, and so could evict keys. */}}
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- /* The command fails until the cluster is up. Six retries span ten minutes, and each failed pod keeps its log. */}}
  backoffLimit: 6
  {{- /* Exit code 4 means that the change is committed, and some data node lacks it. The next pod finds nothing to change, and succeeds. */}}
  podFailurePolicy:
    rules:
      - action: Ignore
        onExitCodes: {operator: In, values: [4]}
        {{- /* The schemas of Kubernetes 1.26 to 1.28 require this field in their early patch releases. */}}
        onPodConditions: []
  {{- /* A pod whose Secret is missing never starts, and so never fails. */}}
  activeDeadlineSeconds: 900
  template:
    metadata:
      labels:
        app.kubernetes.io/name: atoll-hook
        app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
    spec:
      {{- $admin := eq .root.Values.mode "single" | ternary .root.Values.data .root.Values.meta }}
      {{- include "atoll.pod" (dict "root" .root "set" (omit $admin "affinity")) | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: atoll
          {{- include "atoll.container" .root | nindent 10 }}
          {{- /* Kubernetes would expand $(NAME) in an argument. */}}
          args: {{ toJson .args | replace "$" "$$" }}
          resources:
            requests: {cpu: 50m}
            limits: {memory: 256Mi}
          env:
            - name: ATOLL_ADMIN_ADDR
              value: {{ if $tls }}https{{ else }}http{{ end }}://{{ include "atoll.fullname" .root }}-api.{{ .root.Release.Namespace }}.svc:{{ int .root.Values.api.port }}
            {{- /* The command reads admin-token there. */}}
            - {name: ATOLL_DATA_DIR, value: /etc/atoll/secret}
            {{- if $tls }}
            - {name: ATOLL_CA, value: /etc/atoll/api-tls/ca.crt}
            {{- end }}
            {{- range .env }}
            - {{ toJson . }}
            {{- end }}
          volumeMounts:
            - {name: secret, mountPath: /etc/atoll/secret, readOnly: true}
            {{- if .config }}
            - {name: config, mountPath: /etc/atoll/config, readOnly: true}
            {{- end }}
            {{- if $tls }}
            - {name: api-tls, mountPath: /etc/atoll/api-tls, readOnly: true}
            {{- end }}
      volumes:
        - name: secret
          secret: {secretName: {{ include "atoll.secretName" .root | quote }}, items: [{key: admin-token, path: admin-token}]}
        {{- with .config }}
        - name: config
          configMap: {name: {{ . }}}
        {{- end }}
        {{- with $tls }}
        - name: api-tls
          secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
{{- end }}
