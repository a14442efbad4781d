{{/*
A StatefulSet with its PodDisruptionBudget. Takes a map of
  root: the chart's context
  role: the command, which is meta, data or server
  set:  the settings under `meta` or `data`, with `id` for a group
*/}}
{{- define "atoll.statefulset" -}}
{{- $values := .root.Values }}
{{- $fullname := include "atoll.fullname" .root }}
{{- $name := print $fullname "-" .role }}
{{- $selector := include "atoll.selector" .root | fromYaml | merge (dict "app.kubernetes.io/component" .role) }}
{{- if eq .role "data" }}
{{- $name = print $fullname "-group" (int .set.id) }}
{{- $_ := set $selector "atoll-group" (int .set.id | toString) }}
{{- end }}
{{- $config := mergeOverwrite (deepCopy $values.config) .set.config | toYaml }}
{{- $stop := $values.shutdown }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .root.Release.Namespace | quote }}
  labels: {{- include "atoll.labels" .root | nindent 4 }}
spec:
  serviceName: {{ $fullname }}-nodes
  replicas: {{ int .set.replicas }}
  {{- /* No metadata node is ready until the others run, so pods can't start one after the other. */}}
  {{- /* Kubernetes may ignore minReadySeconds with this policy. Readiness and the preStop hook pace an upgrade instead. */}}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (dict) $selector .set.podLabels | toYaml | nindent 8 }}
      {{- /* Unlike a ConfigMap, an annotation changes only with its pod, so a mistake doesn't reach the running pods. */}}
      annotations: {{- merge (dict "atoll/config" $config) .set.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "atoll.pod" . | nindent 6 }}
      {{- /* The role's token is a volume that EKS adds to the pod. The token for the Kubernetes API stays unmounted. */}}
      {{- if and (ne .role "meta") $values.backup.serviceAccount }}
      serviceAccountName: {{ quote $values.backup.serviceAccount }}
      {{- end }}
      terminationGracePeriodSeconds: {{ add $stop.safeWaitSeconds $stop.delaySeconds $stop.drainSeconds 30 }}
      topologySpreadConstraints:
        {{- range $key, $strictness := dict "kubernetes.io/hostname" $values.spread.hosts "topology.kubernetes.io/zone" $values.spread.zones }}
        - topologyKey: {{ $key }}
          whenUnsatisfiable: {{ $strictness }}
          maxSkew: 1
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- toYaml $selector | nindent 14 }}
        {{- end }}
      containers:
        - name: atoll
          {{- include "atoll.container" .root | nindent 10 }}
          args: [{{ .role }}]
          env: {{- include "atoll.nodeEnv" . | nindent 12 }}
          resources: {{- toYaml .set.resources | nindent 12 }}
          ports:
            - {name: cluster, containerPort: 7379}
            - {name: probe, containerPort: 9380}
            {{- if ne .role "meta" }}
            {{- /* The Service names its port, so it also reaches pods that an upgrade has not replaced yet. */}}
            {{- if $values.clients.followPrimary }}
            - {name: redis, containerPort: 6378}
            - {name: redis-node, containerPort: 6379}
            {{- else }}
            - {name: redis, containerPort: 6379}
            {{- end }}
            {{- end }}
            {{- if ne .role "data" }}
            - {name: api, containerPort: 8379}
            {{- end }}
            {{- if or $values.metrics.enabled $values.metrics.serviceMonitor }}
            - {name: metrics, containerPort: 9379}
            {{- end }}
          {{- /* /healthz answers while the node is loading, so there is no startup probe. */}}
          livenessProbe:
            httpGet: {path: /healthz, port: probe}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: probe}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          {{- /* With fewer than three nodes it is never safe to stop one, so waiting wouldn't help. */}}
          {{- if ge (int .set.replicas) 3 }}
          lifecycle:
            preStop:
              {{- /* The kubelet sends an httpGet from outside the pod, so that can't reserve the stop. */}}
              {{- if dig "reserve" true $stop }}
              exec: {command: [/atoll, node, reserve-stop, --within={{ int $stop.safeWaitSeconds }}s]}
              {{- else }}
              httpGet: {path: "/safe-to-stop?wait={{ int $stop.safeWaitSeconds }}s", port: 9380}
              {{- end }}
          {{- end }}
          {{- $secrets := dict }}
          {{- if and (ne .role "meta") $values.clients.tlsSecret }}
          {{- $_ := set $secrets "clients-tls" (dict "secretName" $values.clients.tlsSecret) }}
          {{- end }}
          {{- if and (ne .role "data") $values.api.tlsSecret }}
          {{- $_ := set $secrets "api-tls" (dict "secretName" $values.api.tlsSecret) }}
          {{- end }}
          {{- if and (ne .role "data") ($values.signIn).issuer ($values.signIn).caSecret }}
          {{- $_ := set $secrets "sign-in-ca" (dict "secretName" $values.signIn.caSecret "items" (list (dict "key" "ca.crt" "path" "ca.crt"))) }}
          {{- end }}
          {{- if and (ne .role "data") ($values.signIn).issuersSecret }}
          {{- $_ := set $secrets "issuers" (dict "secretName" $values.signIn.issuersSecret) }}
          {{- end }}
          {{- $items := list }}
          {{- range get (dict "meta" (list "cluster-secret" "admin-token") "data" (list "cluster-secret") "server" (list "admin-token")) .role }}
          {{- $items = append $items (dict "key" . "path" .) }}
          {{- end }}
          {{- $_ := set $secrets "secret" (dict "secretName" (include "atoll.secretName" .root) "items" $items) }}
          {{- $backups := and (ne .role "meta") $values.backup.existingClaim }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/atoll/config, readOnly: true}
            {{- range $volume, $_ := $secrets }}
            - {name: {{ $volume }}, mountPath: /etc/atoll/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- if $backups }}
            - {name: backups, mountPath: /var/backups}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: config
          downwardAPI:
            items: [{path: atoll.yaml, fieldRef: {fieldPath: "metadata.annotations['atoll/config']"}}]
        {{- range $volume, $source := $secrets }}
        - name: {{ $volume }}
          secret: {{ set $source "defaultMode" 0440 | toJson }}
        {{- end }}
        {{- if $backups }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ quote $backups }}}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .set.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .set.storage.size }}
{{- if gt (int .set.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ .root.Release.Namespace | quote }}
  labels: {{- include "atoll.labels" .root | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
{{- end }}
{{- end }}
