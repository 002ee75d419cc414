# The values of this chart. All above `cluster` are those of zot's own chart, with the same meaning.
# README.md beside this file explains how to start.

# Number of registries. More than one need a store that they share.
replicaCount: 1

image:
  # That of this chart's release, if it is empty or names zot's own image. In a checkout, that is localhost/zot.
  repository: ""
  pullPolicy: IfNotPresent
  # The chart's `appVersion`, if empty. A released chart takes VERSION-trivy if the configuration in these values has `cve`.
  tag: ""

imagePullSecrets: []
# Parts of the names of all objects.
nameOverride: ""
fullnameOverride: ""
# That of the release, if empty.
namespace: ""

serviceAccount:
  create: true
  # A role for S3, for example.
  annotations: {}
  name: ""

service:
  type: NodePort
  port: 5000
  nodePort: null
  annotations: {}
  # A fixed address, with the type ClusterIP.
  clusterIP: null
  internalTrafficPolicy: ""
  externalTrafficPolicy: ""
  trafficDistribution: ""

# Gives each registry a name of its own, with `persistence`.
serviceHeadless:
  enabled: false
  port: 5000
  annotations: {}

# Leads clients from outside to the registry. Set up logins first.
ingress:
  enabled: false
  className: nginx
  # Whatever the controller: bodies of any size, passed on while they arrive, and two minutes for the next bytes.
  annotations: {}
  pathtype: ImplementationSpecific
  hosts:
    - host: chart-example.local
      paths:
        - path: /
  tls: []

# The same by the Gateway API.
httproute:
  enabled: false
  annotations: {}
  labels: {}
  # The gateways that lead here: `name`, and perhaps `namespace` and `sectionName`.
  parentRefs: []
  # Or a gateway for this registry alone: a class that `kubectl get gatewayclass` shows, and the Secret with the certificate of `hostnames`.
  gateway:
    className: ""
    tlsSecret: ""
  hostnames: []
  pathType: PathPrefix
  path: /
  # Rules of your own, in place of one for `path`. They always lead to the registry.
  rules: []

# Listeners that are added to a gateway of others.
listenerset:
  enabled: false
  annotations: {}
  labels: {}
  parentRef:
    group: gateway.networking.k8s.io
    kind: Gateway
    name: ""
    namespace: ""
  listeners: []

# How Kubernetes asks for the registry's health. With `http.tls` in a configuration outside `cluster.config`, set the scheme to HTTPS.
httpGet:
  scheme: HTTP
  port: 5000
# The first start over images of zot reads all of them, however many there are: it may take a day. A start that fails ends the process by itself.
startupProbe:
  initialDelaySeconds: 5
  periodSeconds: 10
  failureThreshold: 8640

# Mounts the ConfigMap RELEASE-config at /etc/zot. It has `configFiles`. If that is empty, you make the ConfigMap.
mountConfig: false
configFiles:
  config.json: |-
    {
      "storage": {"rootDirectory": "/var/lib/registry"},
      "http": {"address": "0.0.0.0", "port": "5000"}
    }

# Mounts the Secret RELEASE-secret at /secret. It has `secretFiles`. If that is empty, you make the Secret.
mountSecret: false
# For example `htpasswd`, with lines that `printf 'alice:%s\n' "$(openssl passwd -6)"` prints. There are no users unless you name them.
secretFiles: {}

# Secrets of others: `secretName`, and the `mountPath` where the registry sees its files.
externalSecrets: []

# A volume at /var/lib/registry that outlives its pod.
persistence: false
pvc:
  # Without `create`, `name` is a claim that exists.
  create: true
  name: null
  accessModes: [ReadWriteOnce]
  storage: 8Gi
  storageClassName: null

env: []
extraArgs: []
extraVolumeMounts: []
extraVolumes: []
initContainers: []
extraContainers: []

strategy:
  type: RollingUpdate

podAnnotations: {}
podLabels: {}
deploymentAnnotations: {}
priorityClassName: ""
# OpenShift assigns user and group IDs itself, so the chart leaves out its ID 10001 there. null detects OpenShift; set it for `helm template`.
# Not among the values of zot's chart.
openshift: null
# The image runs as user 10001, or as any other. The group may write to the volume.
podSecurityContext:
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
securityContext: {}
resources: {}
dnsConfig: {}
dnsPolicy: ClusterFirst
hostAliases: []
topologySpreadConstraints: []
nodeSelector: {}
affinity: {}
tolerations: []
# Starts all pods again with each upgrade.
forceRoll: false

podDisruptionBudget:
  enabled: false
  # Exactly one of the two.
  minAvailable: null
  maxUnavailable: null

# For the Prometheus operator. The configuration must have `extensions.metrics`.
metrics:
  enabled: false
  serviceMonitor:
    enabled: false
    interval: 30s
    path: /metrics
    # The Secret with a user who may read metrics, or null if none is needed. A cluster needs none.
    basicAuth:
      secretName: basic-auth
      usernameKey: username
      passwordKey: password
  # Alerts. Not among the values of zot's chart.
  prometheusRule:
    enabled: false
    labels: {}

# The image of `helm test`. It has `wget`.
test:
  image:
    repository: alpine
    tag: "3.22"

# A cluster of gateways and nodes, in place of the single registry. `image`, `service`, `ingress`, `httproute`, `env`, `externalSecrets`, `metrics`
# and what places pods are good for both. Gateways and nodes spread over machines and zones, unless `topologySpreadConstraints` says otherwise.
cluster:
  enabled: false

  # The configuration (docs/reference/configuration.md), as YAML: at least `storage` with a bucket and a database, and what gateways share. The chart adds
  # addresses, directories and the names of the nodes.
  config: {}
  #  storage:
  #    storageDriver: {name: s3, bucket: registry.example.com, region: us-east-1}
  #    cacheDriver: {name: postgresql, url: "postgresql://zot@db.example.com/zot", password: ""}
  #  http: {externalUrl: "https://registry.example.com"}

  # The first users, as lines that `printf 'alice:%s\n' "$(openssl passwd -6)"` prints. Leave it empty if `config.http.auth` has another login.
  users: ""
  # What gateways and nodes know each other by: `openssl rand -hex 32`.
  claimKey: ""
  # Or a Secret that exists, with the files `config.json`, `claim.key` and `htpasswd`. Then the three above are not read.
  existingSecret: ""
  # A Secret with AWS_ACCESS_KEY_ID and other variables, if there is no role for the service account of the nodes.
  credentialsSecret: ""
  # A Secret with `tls.crt`, `tls.key` and `ca.crt`, good for `*.NAME-node.NAMESPACE.svc`, where NAME-node is the StatefulSet. Gateways and nodes
  # then only talk to each other with it.
  tlsSecret: ""
  # Overrides keys in the security context of gateways and nodes, such as `runAsUser`, `runAsGroup` and `fsGroup` (10001).
  podSecurityContext: {}

  gateway:
    replicas: 2
    # Gateways need AWS credentials only for `http.auth.bearer.awsSecretsManager`: a service account with a role, or a Secret with AWS_ACCESS_KEY_ID and
    # other variables. They do not get those of the nodes, which can read the bucket.
    serviceAccount:
      create: false
      name: ""
      annotations: {}
    credentialsSecret: ""
    autoscaling:
      enabled: false
      maxReplicas: 10
      targetCPUUtilizationPercentage: 70
    resources:
      requests: {cpu: 250m, memory: 128Mi}
      limits: {memory: 1Gi}

  node:
    # To have fewer, remove the last ones from the cluster first: docs/operations/high-availability.md.
    replicas: 3
    # Keeps what nodes agreed on, and hot blobs. Images are in the bucket.
    storage: 20Gi
    storageClassName: null
    # How much of it hot blobs may take; none if empty.
    blobCache: 10GiB
    serviceAccountAnnotations: {}
    resources:
      requests: {cpu: 500m, memory: 256Mi}
      # Scans for known vulnerabilities may use half of it. Raise it if they run out of memory.
      limits: {memory: 2Gi}

  # Lets only gateways and nodes reach the internal plane.
  networkPolicy: true
