# Turns on everything that the chart has.
image: {repository: registry.example/atoll, tag: "1.0", pullSecrets: [registry]}
clusterDomain: cluster.example
existingSecret: credentials
config: {timeout-scale: 2, max-clients: 1000000}
meta:
  replicas: 5
  storage: {className: standard}
  podLabels: {team: storage, app.kubernetes.io/name: other}
  nodeSelector: {pool: small}
data:
  podAnnotations: {example.com/scrape: "true"}
  priorityClassName: high
  config: {sentinel-token: true, sentinel-names: [a, b]}
  tolerations: [{key: dedicated, operator: Exists, effect: NoSchedule}]
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: In, values: [nvme]}]}]
groups:
  - id: 1
  - {id: 2, replicas: 2, resources: {limits: {memory: 8Gi}}, storage: {size: 1Ti}, config: {sentinel-token: false}}
  - {id: 999999, replicas: 1}
spread: {zones: DoNotSchedule}
clients: {type: LoadBalancer, port: 6380, annotations: {example.com/internal: "true"}, tlsSecret: certificate}
api: {port: 443, tlsSecret: certificate, hosts: [api.example], consoleURL: "https://ops.example/atoll/"}
signIn:
  issuer: https://id.example/realms/a
  clientID: $(ATOLL_CA)
  clientSecret: credentials
  caSecret: certificate
  audiences: [ci, jobs]
  issuers: [{name: ci, issuer: "https://ci.example", audiences: ["$(ATOLL_CA)"]}]
  issuersSecret: certificate
  rules:
    - {name: admins, claims: {groups: "no"}, role: admin}
    - {name: shop, claims: {groups: shop}, role: owner, namespace_labels: {team: shop}}
backup:
  s3Secret: credentials
  keySecret: credentials
  existingClaim: backups
  schedule: {to: "s3://s3.example/bucket/$(ATOLL_CA)?region=a", every: 1h, keep: 24}
metrics: {serviceMonitor: true, prometheusRule: true, labels: {release: prometheus}}
tenants:
  - name: "1e3"
    labels: {a: "no", b: "{{ .Release.Name }}", c: "$(ATOLL_CA)", d: "x: y\n# z"}
    limits: {keys: 10000000, bytes: "10GiB:8GiB"}
    tokens:
      - {label: web, secretKeyRef: {name: credentials, key: shop}}
      - {label: reports, role: read-only, secretKeyRef: {name: credentials, key: blog}}
  - {name: empty, group: 2}
