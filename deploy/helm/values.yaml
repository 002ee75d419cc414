# The values of this chart. All values above `cluster` are the same as in zot's own chart, with the same meaning.
# README.md beside this file explains how to start.

# Number of replicas. More than one requires shared storage.
replicaCount: 1

image:
  # Defaults to the image of this chart's release, also if it names zot's own image. In a checkout, that is localhost/zot.
  repository: ""
  pullPolicy: IfNotPresent
  # The chart's `appVersion`, if empty. A released chart takes VERSION-trivy if the configuration in these values has `cve`.
  tag: ""

imagePullSecrets: []
# Override the names of all objects.
nameOverride: ""
fullnameOverride: ""
# Defaults to the release's namespace.
namespace: ""

serviceAccount:
  create: true
  # For example, an IAM role for S3.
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

# Gives each replica its own DNS name, with `persistence`.
serviceHeadless:
  enabled: false
  port: 5000
  annotations: {}

# Exposes the registry outside the cluster. Set up authentication first.
ingress:
  enabled: false
  className: nginx
  # Configure your controller for bodies of any size, no request buffering, and an idle timeout of two minutes.
  annotations: {}
  pathtype: ImplementationSpecific
  hosts:
    - host: chart-example.local
      paths:
        - path: /
  tls: []

# The same with the Gateway API.
httproute:
  enabled: false
  annotations: {}
  labels: {}
  # The Gateways to attach to: `name`, and optionally `namespace` and `sectionName`.
  parentRefs: []
  # Or a dedicated Gateway: a class that `kubectl get gatewayclass` shows, and the Secret with the certificate of `hostnames`.
  gateway:
    className: ""
    tlsSecret: ""
  hostnames: []
  pathType: PathPrefix
  path: /
  # Custom rules, in place of the one for `path`. Their backend is always the registry.
  rules: []

# Listeners to add to an existing Gateway.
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

# The health probes. With `http.tls` in a configuration outside `cluster.config`, set the scheme to HTTPS.
httpGet:
  scheme: HTTP
  port: 5000
# The first start on zot's data adopts all images, which may take a day. If startup fails, the process exits on its own.
startupProbe:
  initialDelaySeconds: 5
  periodSeconds: 10
  failureThreshold: 8640

# Mounts the ConfigMap RELEASE-config at /etc/zot. It contains `configFiles`. If that is empty, you create the ConfigMap.
mountConfig: false
configFiles:
  config.json: |-
    {
      "storage": {"rootDirectory": "/var/lib/registry"},
      "http": {"address": "0.0.0.0", "port": "5000"}
    }

# Mounts the Secret RELEASE-secret at /secret. It contains `secretFiles`. If that is empty, you create the Secret.
mountSecret: false
# For example `htpasswd`, with lines that `printf 'alice:%s\n' "$(openssl passwd -6)"` prints. There are no users unless you name them.
secretFiles: {}

# Existing Secrets: `secretName`, and the `mountPath` where the registry sees its files.
externalSecrets: []

# A persistent volume at /var/lib/registry.
persistence: false
pvc:
  # Without `create`, `name` is an existing PersistentVolumeClaim.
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
# Restarts all pods on each upgrade.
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
  # Alerting rules. zot's chart does not have these values.
  prometheusRule:
    enabled: false
    labels: {}

# The image of `helm test`. It must contain `wget`.
test:
  image:
    repository: alpine
    tag: "3.22"

# A cluster of gateways and nodes, in place of the single registry. `image`, `service`, `ingress`, `httproute`, `env`, `externalSecrets`, `metrics`
# and the scheduling values apply to both. Gateways and nodes spread over hosts and zones, unless `topologySpreadConstraints` says otherwise.
cluster:
  enabled: false

  # The configuration (docs/reference/configuration.md), as YAML: at least `storage` with a bucket and a database, and what gateways share. The chart adds
  # addresses, directories and the names of the nodes.
  config: {}
  #  storage:
  #    storageDriver: {name: s3, bucket: registry.example.com, region: us-east-1}
  #    cacheDriver: {name: postgresql, url: "postgresql://zot@db.example.com/zot", password: ""}
  #  http: {externalUrl: "https://registry.example.com"}

  # The first users, as lines that `printf 'alice:%s\n' "$(openssl passwd -6)"` prints. Leave it empty if `config.http.auth` has another authentication method.
  users: ""
  # The cluster secret, with which gateways and nodes authenticate each other: `openssl rand -hex 32`.
  claimKey: ""
  # Or an existing Secret, with the files `config.json`, `claim.key` and `htpasswd`. Then the three above are not read.
  existingSecret: ""
  # A Secret with AWS_ACCESS_KEY_ID and other variables, if there is no role for the service account of the nodes.
  credentialsSecret: ""
  # A Secret with `tls.crt`, `tls.key` and `ca.crt`, valid for `*.NAME-node.NAMESPACE.svc`, where NAME-node is the StatefulSet. Gateways and nodes
  # then use it for mutual TLS.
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
    # The ingress controller or load balancer. Without it, all anonymous clients behind it are one tenant. Gateways trust `X-Forwarded-For` from
    # `networks`, such as the pod network, and the network policy lets only the peers in `from` connect: any other pod could forge its address.
    trustedProxies:
      networks: []
      from: []
      #  - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: ingress-nginx}}
    autoscaling:
      enabled: false
      maxReplicas: 10
      targetCPUUtilizationPercentage: 70
    resources:
      requests: {cpu: 250m, memory: 128Mi}
      # Enough for transfers at the default `http.limits`.
      limits: {memory: 6Gi}

  node:
    # To scale down, remove the last ones from the cluster first: docs/operations/high-availability.md.
    replicas: 3
    # Holds the cluster state and the blob cache. Images are in the bucket.
    storage: 20Gi
    storageClassName: null
    # Size of the blob cache; no cache if empty.
    blobCache: 10GiB
    serviceAccountAnnotations: {}
    resources:
      requests: {cpu: 500m, memory: 256Mi}
      # Vulnerability scans may use half of it. Raise it if they run out of memory.
      limits: {memory: 2Gi}

  # Lets only gateways and nodes reach the internal plane.
  networkPolicy: true

# A CronJob that reports which images this Kubernetes cluster uses, so that the registry keeps them: docs/guides/images-in-use.md.
reporter:
  enabled: false
  # Installs no registry, for the clusters that only pull from one.
  only: false
  # The registry's URL.
  registry: ""
  # The name of this Kubernetes cluster. Each needs its own.
  source: ""
  # The robot, such as robot+team-a+prod. It logs in with a token of the service account NAME-reporter.
  login: ""
  # The audience of that token; `registry` if empty.
  audience: ""
  # Or a Secret with the key `password`, if the registry cannot reach this cluster's token issuer.
  passwordSecret: ""
  # A Secret with `ca.crt`, if the registry's CA is private.
  caSecret: ""
  schedule: "*/5 * * * *"
  # Reads only these namespaces, with a Role in each in place of a ClusterRole.
  namespaces: []
  # More resources with pod templates, such as argoproj.io/v1alpha1/rollouts.
  customResources: []
  extraArgs: []
  env: []
  podAnnotations: {}
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}
