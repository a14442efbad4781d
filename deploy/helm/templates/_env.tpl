{{/* A node's environment. Takes the same map as atoll.statefulset. */}}
{{- define "atoll.nodeEnv" -}}
{{- $values := .root.Values }}
{{- $domain := include "atoll.domain" .root -}}
- name: ATOLL_NODE_ID
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: ATOLL_ADVERTISE_HOST
  value: $(ATOLL_NODE_ID).{{ $domain }}
{{- /* The variable would override a zone in the config file, even if the label is missing. */}}
{{- if and $values.zoneLabel (ne .role "server") (not (hasKey $values.config "zone")) (not (hasKey .set.config "zone")) }}
- name: ATOLL_ZONE
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ $values.zoneLabel }}']"}}
{{- end }}
- {name: ATOLL_CONFIG, value: /etc/atoll/config/atoll.yaml}
- {name: ATOLL_DATA_DIR, value: /data}
- {name: ATOLL_CLUSTER_ADDR, value: ":7379"}
- {name: ATOLL_PROBE_ADDR, value: ":9380"}
- {name: ATOLL_SHUTDOWN_DELAY, value: {{ int $values.shutdown.delaySeconds }}s}
{{- $hold := include "atoll.hold" .root }}
{{- if eq $hold "true" }}
- {name: ATOLL_UPGRADE_HOLD, value: "true"}
{{- else if not $hold }}
{{- /* There may be a hold that lookup can't see, as under `helm template`, or one by the time of a rollback to this revision. */}}
- name: ATOLL_UPGRADE_HOLD
  valueFrom: {configMapKeyRef: {name: {{ include "atoll.holdName" .root }}, key: hold, optional: true}}
{{- end }}
{{- $metrics := or $values.metrics.enabled $values.metrics.serviceMonitor }}
{{- $plaintext := or $metrics (and (ne .role "meta") (not $values.clients.tlsSecret)) (and (ne .role "data") (not $values.api.tlsSecret)) }}
- {name: ATOLL_ALLOW_PLAINTEXT, value: {{ quote $plaintext }}}
{{- if $metrics }}
- {name: ATOLL_METRICS_ADDR, value: ":9379"}
{{- end }}

{{- if ne .role "server" }}
{{- $join := list }}
{{- range until (int $values.meta.replicas) }}
{{- $join = append $join (printf "%s-meta-%d.%s:7379" (include "atoll.fullname" $.root) . $domain) }}
{{- end }}
- {name: ATOLL_JOIN, value: {{ join "," $join | quote }}}
- {name: ATOLL_BOOTSTRAP_EXPECT, value: {{ len $join | quote }}}
- {name: ATOLL_CLUSTER_SECRET_FILE, value: /etc/atoll/secret/cluster-secret}
{{- end }}

{{- if eq .role "data" }}
- {name: ATOLL_GROUP, value: {{ int .set.id | quote }}}
{{- else }}
- {name: ATOLL_HTTP_ADDR, value: ":8379"}
{{- $api := print (include "atoll.fullname" .root) "-api" }}
{{- $long := print $api "." .root.Release.Namespace }}
{{- $hosts := concat (list $api $long (print $long ".svc") (print $long ".svc." $values.clusterDomain)) $values.api.hosts }}
- {name: ATOLL_HTTP_HOSTS, value: {{ join "," $hosts | quote }}}
- {name: ATOLL_ADMIN_TOKEN_FILE, value: /etc/atoll/secret/admin-token}
{{- $service := printf "%s.%s.svc:%d" (include "atoll.fullname" .root) .root.Release.Namespace (int $values.clients.port) }}
{{- $scheme := empty $values.clients.tlsSecret | ternary "redis://" "rediss://" }}
- {name: ATOLL_CLIENT_URL, value: {{ $values.clients.url | default (print $scheme $service) | quote }}}
{{- with $values.api.consoleURL }}
- {name: ATOLL_CONSOLE_URL, value: {{ replace "$" "$$" . | quote }}}
{{- end }}
{{- with $values.signIn }}
{{- with .issuers }}
- {name: ATOLL_OIDC_ISSUERS, value: {{ toJson . | replace "$" "$$" | quote }}}
{{- end }}
{{- if and .issuers .sessionLife (not .issuer) }}
- {name: ATOLL_OIDC_SESSION_LIFE, value: {{ quote .sessionLife }}}
{{- end }}
{{- if .issuer }}
{{- range $name, $value := dict "ISSUER" .issuer "CLIENT_ID" .clientID "SCOPES" (join "," .scopes) "AUDIENCES" (join "," .audiences) "NAME_CLAIM" .nameClaim "SESSION_LIFE" .sessionLife }}
{{- with $value }}
- {name: ATOLL_OIDC_{{ $name }}, value: {{ replace "$" "$$" . | quote }}}
{{- end }}
{{- end }}
{{- with .clientSecret }}
- name: ATOLL_OIDC_CLIENT_SECRET
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: client-secret}}
{{- end }}
{{- if .caSecret }}
- {name: ATOLL_OIDC_CA, value: /etc/atoll/sign-in-ca/ca.crt}
{{- end }}
{{- end }}
{{- end }}
{{- if $values.api.tlsSecret }}
- {name: ATOLL_HTTP_TLS_CERT, value: /etc/atoll/api-tls/tls.crt}
- {name: ATOLL_HTTP_TLS_KEY, value: /etc/atoll/api-tls/tls.key}
{{- /* These two are for commands that are run with kubectl exec. */}}
- {name: ATOLL_ADMIN_ADDR, value: "https://$(ATOLL_ADVERTISE_HOST):8379"}
- {name: ATOLL_CA, value: /etc/atoll/api-tls/ca.crt}
{{- end }}
{{- end }}

{{- if ne .role "meta" }}
- name: ATOLL_MEMORY
  valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: "1"}}
- {name: ATOLL_DRAIN_WAIT, value: {{ int $values.shutdown.drainSeconds }}s}
{{- if $values.clients.tlsSecret }}
- {name: ATOLL_RESP_ADDR, value: ""}
- {name: ATOLL_RESP_TLS_ADDR, value: ":6379"}
- {name: ATOLL_BALANCER_TLS_ADDR, value: ":6378"}
- {name: ATOLL_RESP_TLS_CERT, value: /etc/atoll/clients-tls/tls.crt}
- {name: ATOLL_RESP_TLS_KEY, value: /etc/atoll/clients-tls/tls.key}
{{- else }}
- {name: ATOLL_RESP_ADDR, value: ":6379"}
- {name: ATOLL_BALANCER_ADDR, value: ":6378"}
{{- end }}
{{- $credentials := $values.backup.credentials | default "keys" }}
{{- if ne $credentials "keys" }}
{{- if $values.backup.s3Secret }}
{{- fail (printf "backup.s3Secret must not be set while backup.credentials is %s" $credentials) }}
{{- end }}
- {name: ATOLL_BACKUP_CREDENTIALS, value: {{ $credentials }}}
{{- end }}
{{- with $values.backup.s3Secret }}
- name: ATOLL_BACKUP_ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: access-key}}
- name: ATOLL_BACKUP_SECRET_KEY
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: secret-key}}
{{- end }}
{{- with $values.backup.keySecret }}
- name: ATOLL_BACKUP_KEY
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: backup-key}}
{{- end }}
{{- end }}
{{- end }}
