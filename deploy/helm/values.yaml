# docs/install.md#kubernetes is the manual. values.schema.json rejects unknown keys.

# cluster: metadata nodes and groups of data nodes. single: one pod that runs `atoll server` with the settings under
# `data`, for trials. A release can't change its mode.
mode: cluster

# No image is published. Build one with deploy/image for your hosts' architecture, and push it to your own registry.
image:
  repository: atoll
  tag: "" # defaults to the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: [] # names of Secrets

# Set it to true together with a new image. `helm rollback` then works until you run `atoll upgrade finish`. null keeps the last
# choice. false ends the hold, and so finishes a held upgrade for good: don't leave that in a values file.
upgradeHold: null

fullnameOverride: ""
clusterDomain: cluster.local

# A Secret with the keys cluster-secret (at least 32 bytes) and admin-token (16 to 512 bytes). If empty, the chart
# generates one. Set it if the chart is rendered without access to the cluster, as by `helm template` or Argo CD.
existingSecret: ""

# Keys of docs/reference/configuration.md for all nodes. meta.config, data.config and a group's config override them.
config:
  log-level: info

meta:
  replicas: 3 # odd, and fixed at installation
  resources:
    requests: {cpu: 100m}
    limits: {memory: 512Mi}
  storage:
    size: 2Gi
    className: "" # empty selects the default StorageClass
  config: {}
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

# The defaults of every group.
data:
  replicas: 3
  resources:
    requests: {cpu: 500m}
    limits: {memory: 2Gi} # also the node's `memory` setting, from which it sizes its caches
  storage:
    size: 20Gi
    className: ""
  config: {}
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

# One StatefulSet each. An entry may override any key of `data`. A new group takes the next id.
groups:
  - id: 1

# How strictly the pods of each StatefulSet are spread: DoNotSchedule or ScheduleAnyway.
spread:
  hosts: DoNotSchedule
  zones: ScheduleAnyway # DoNotSchedule needs the zone label on the nodes

# The pod's label that becomes the node's `zone`. With hosts in three zones, set it to topology.kubernetes.io/zone, which
# Kubernetes copies from the host since version 1.35. `atoll status` then warns if the cluster depends on one zone.
zoneLabel: ""

# Pod Security "restricted". On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# An upgrade replaces one pod of each StatefulSet at a time, so a metadata pod and one pod of every group can be down together.
# The steps of stopping a pod. The grace period is their sum, plus 30 seconds for the switchover and for closing the store.
shutdown:
  safeWaitSeconds: 60 # longest wait until stopping costs neither a quorum nor min-insync
  reserve: true # of two pods that are deleted together, the second waits; images without `atoll node reserve-stop` need false
  delaySeconds: 5 # the node keeps serving while Services stop sending it connections
  drainSeconds: 10 # longest wait for running commands

# The Service for Redis clients.
clients:
  type: ClusterIP
  port: 6379
  annotations: {}
  url: "" # the address that the console shows to tenants, such as rediss://atoll.example.com:6379; defaults to the Service's name
  followPrimary: true # tenants' sessions run on the primary; if false, each pod serves the connections that it gets; images without balancer-addr need false
  tlsSecret: "" # a Secret with tls.crt and tls.key; the port then accepts only TLS; docs/install.md#kubernetes lists the names to cover

# The Service for the admin API and the console.
api:
  type: ClusterIP
  port: 8379
  annotations: {}
  tlsSecret: "" # a Secret with tls.crt, tls.key and ca.crt; docs/reference/deployment.md#the-helm-chart lists the names to cover
  consoleURL: "" # the address at which an Ingress publishes the console
  hosts: [] # names by which the API is called, besides those of the Service

# Sign-in by OpenID Connect, as in docs/security.md#sign-in. It is off without an issuer. The client's redirect
# address is api.consoleURL followed by sign-in/callback.
signIn:
  issuer: ""
  clientID: ""
  clientSecret: "" # a Secret with the key client-secret; empty for a public client
  caSecret: "" # a Secret with the key ca.crt, if the system's CAs don't verify the provider
  scopes: [] # empty asks for email, profile, and groups if the provider has that scope
  audiences: [] # of the tokens of CI jobs, if that isn't clientID
  nameClaim: email
  sessionLife: 1h
  issuers: [] # the key oidc-issuers: see docs/reference/sign-in.md#several-issuers
  #  - {name: github, issuer: "https://token.actions.githubusercontent.com", audiences: [atoll]}
  issuersSecret: "" # a Secret with the files that these issuers name; it is mounted at /etc/atoll/issuers
  # If this is a list, a hook makes it the cluster's sign-in rules, and removes all others. null leaves them to `atoll access`.
  rules: null
  #  - {name: admins, claims: {groups: platform}, role: admin}
  #  - {name: shop-team, claims: {groups: shop}, role: owner, namespace_labels: {team: shop}}

backup:
  s3Secret: "" # a Secret with the keys access-key and secret-key
  credentials: keys # or an AWS role, without s3Secret: web-identity (IRSA), container (EKS Pod Identity) or instance
  serviceAccount: "" # an existing ServiceAccount for the data nodes; EKS mounts the token of its role
  keySecret: "" # a Secret with the key backup-key, from `atoll backup key`; turns on encryption
  existingClaim: "" # a ReadWriteMany claim, which every data node mounts at /var/backups; fsGroup may not apply to it: see docs/reference/deployment.md#the-helm-chart
  # Flags of `atoll backup schedule`, which a hook runs: to, every, keep, keep-daily, keep-weekly.
  schedule: {}

metrics:
  enabled: false # serve /metrics on port 9379, without authentication
  serviceMonitor: false # implies enabled; needs the Prometheus Operator
  prometheusRule: false # Atoll's alerts; needs the Prometheus Operator
  labels: {} # labels by which your Prometheus selects these two objects

# Namespaces in the format of `atoll ns apply`, which a hook runs. Each token names the Secret that holds it.
tenants: []
#  - name: shop
#    durability: replicated
#    limits: {bytes: 10GiB}
#    shards: 1 # for a new namespace; later, run `atoll ns reshard` before changing it
#    tokens:
#      - label: web
#        rules: -@dangerous
#        secretKeyRef: {name: shop-redis, key: password}
