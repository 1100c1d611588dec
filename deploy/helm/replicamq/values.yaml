# "replicated": brokers with a volume each, coordinated by ZooKeeper. "standalone": one broker with a volume.
# "sql": a master and a standby on the database in `sql`. The mode of a release cannot change.
mode: replicated

# The number of brokers: at most 9, and odd if replicated. The default is 3 (replicated), 1 (standalone) or 2 (sql).
# Change it with `helm upgrade`, which adds and removes the cluster's members. `kubectl scale` does not.
replicaCount: null

# Build the image with `make image`, and push it to a registry that the cluster can reach.
image:
  repository: replicamq
  tag: ""  # the chart's appVersion
  pullPolicy: IfNotPresent
imagePullSecrets: []
# Replaces docker.io in the names of all images, such as registry.example.com/hub.
imageMirror: ""

# Replaces RELEASE-replicamq in the names of all objects. Pod names are node names, so it cannot change later.
fullnameOverride: ""
clusterDomain: cluster.local
# Set this if the pods' primary addresses are IPv6.
ipv6: false

# Added to every object and pod. Volume claims take `persistence.labels` instead.
commonLabels: {}
commonAnnotations: {}

auth:
  # A Secret to use instead of the generated FULLNAME-auth. Its keys are token, admin-password, monitor-password, test-password,
  # zk-password (replicated mode), and user-NAME for each user below who has no Secret of their own.
  existingSecret: ""
  # The Secret's key with the security token, and a second key whose token is accepted too. See "Passwords and certificates" in the manual.
  tokenKey: token
  secondaryTokenKey: ""
  # Applies a password that changes in its Secret, without an upgrade. The previous one stays valid during the overlap.
  rotation:
    enabled: true
    overlapSeconds: 3600
  # Messaging users. Each gets a generated password, unless `existingSecret` and `key` (default: password) name one.
  users:
    - name: app
      groups: [apps]

# Users, permission rules, policies and quotas. Each upgrade applies them without a restart.
definitions:
  # The text of a definitions file: --set-file definitions.toml=FILE
  toml: ""
  # Or a Secret with the key definitions.toml.
  existingSecret: ""
  # Whether an upgrade removes what the values do not define, including entries made in the console.
  prune: true

# An ActiveMQ configuration, instead of `definitions`. The chart's values replace its store, connectors and key store.
activemq:
  # --set-file activemq.xml=FILE
  xml: ""
  # The files next to it, by name, such as login.config and users.properties.
  files: {}
  # Unsupported elements to run without, such as camelContext.
  waive: []

# Keys of the broker's configuration, such as `log_format: json`. A change restarts the brokers one at a time.
config: {}
# [[network]] and [[issuer]] tables, as TOML.
configTables: ""

# Client ports. An entry may also have `options` (as in a connector's URI), `servicePort` (default: port) and `nodePort`.
# Add entries for other transports, such as {enabled: true, protocol: openwire, scheme: https, port: 8443}.
connectors:
  openwire: {enabled: true, protocol: openwire, scheme: tcp, port: 61616}
  openwire-tls: {enabled: true, protocol: openwire, scheme: ssl, port: 61617}
  stomp: {enabled: true, protocol: stomp, scheme: tcp, port: 61613}
  stomp-tls: {enabled: true, protocol: stomp, scheme: ssl, port: 61612}
  amqp: {enabled: true, protocol: amqp, scheme: tcp, port: 5672}
  amqp-tls: {enabled: true, protocol: amqp, scheme: ssl, port: 5671}
  mqtt: {enabled: true, protocol: mqtt, scheme: tcp, port: 1883}
  mqtt-tls: {enabled: true, protocol: mqtt, scheme: ssl, port: 8883}
  # These two accept STOMP, AMQP and MQTT.
  ws: {enabled: true, protocol: stomp, scheme: ws, port: 61614}
  wss: {enabled: true, protocol: stomp, scheme: wss, port: 61615}

# The Service FULLNAME leads to the master, on every connector and on the admin port (8161).
service:
  annotations: {}

# The Service FULLNAME-external does the same for clients outside the cluster. Add its name or address to tls.extraHosts.
externalService:
  enabled: false
  type: LoadBalancer  # or NodePort
  # Names from `connectors`, and "admin" for the console. The default is every connector with TLS.
  ports: []
  # "Local" preserves the clients' addresses.
  externalTrafficPolicy: Local
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  annotations: {}

# One certificate serves replication, the admin port and the TLS connectors. By default, a generated CA issues and renews it.
tls:
  # A Secret with tls.crt, tls.key and ca.crt to use instead.
  existingSecret: ""
  # A Secret with tls.crt and tls.key, such as one from an ACME issuer, for the clients that ask for one of its host names.
  publicSecret: ""
  # Further DNS names and IP addresses for the certificate.
  extraHosts: []
  certManager:
    # Have cert-manager issue and renew the brokers' certificate.
    enabled: false
    # An issuer that fills in ca.crt, such as {name: company-ca, kind: ClusterIssuer}. If empty, the chart creates a CA.
    issuerRef: {}
    duration: 8760h
    renewBefore: 2160h

# An Ingress for the console and the HTTP APIs, if `host` is set. The controller must use HTTPS towards the Service.
ingress:
  host: ""
  className: ""
  # The certificate that the controller presents. If empty, tls.publicSecret or the controller's default.
  tlsSecret: ""
  annotations: {}

# Each broker's volume claim, which outlives the release. Kubernetes does not allow an upgrade to change these values.
persistence:
  size: 20Gi
  storageClass: ""  # the cluster's default
  labels: {}

# The memory limit sets connection_bytes_max (1/4), memory_bytes_max and mqtt_retained_bytes_max (1/8 each), unless `config` does.
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}

# Whether the pods of each component must run on different nodes and zones: "preferred", "required" or "none".
spread:
  nodes: preferred
  zones: preferred

# Settings of the broker pods. The first three also apply to the controller and the Jobs.
nodeSelector: {}
tolerations: []
priorityClassName: ""
affinity: {}
podAnnotations: {}
podLabels: {}
serviceAccountName: ""  # an existing account
initContainers: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
terminationGracePeriodSeconds: 60
startupProbe: {periodSeconds: 1, timeoutSeconds: 5, failureThreshold: 300}
readinessProbe: {periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 2}
livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 3}

# Runs the broker pods without a broker, for commands that need a stopped node. Delete a pod to put it into that state.
maintenance: false

# Set this to false where the platform assigns user and group ids, as OpenShift does.
fixedUserIds: true

sql:
  # Such as postgres://db.example.com/activemq?sslmode=verify-full
  url: ""
  user: ""
  # The Secret and key with the user's password.
  existingSecret: ""
  passwordKey: password
  # A Secret whose ca.crt verifies the database server.
  caSecret: ""

zookeeper:
  # An existing ensemble, instead of the chart's.
  external:
    # HOST:PORT,HOST:PORT,…
    address: ""
    # A Secret whose ca.crt verifies the servers, which turns TLS on.
    tlsSecret: ""
    # Whether the brokers present that Secret's tls.crt and tls.key.
    clientCertificate: false
    # A Secret with the keys username and password, for SASL.
    saslSecret: ""
  # The default is /replicamq/NAMESPACE/FULLNAME.
  path: ""
  # 1, 3 or 5. It cannot change later.
  replicaCount: 3
  image:
    repository: docker.io/library/zookeeper
    tag: "3.9.4"
    pullPolicy: IfNotPresent
  jvmFlags: -XX:+UseSerialGC -XX:TieredStopAtLevel=1
  persistence:
    size: 2Gi
    storageClass: ""
    labels: {}
  # The heap is half of the memory limit.
  resources:
    requests: {cpu: 50m, memory: 384Mi}
    limits: {memory: 384Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}

# HAProxy, which takes the Services' clients to the master. A standalone broker has none.
proxy:
  replicaCount: 2
  image:
    repository: docker.io/library/haproxy
    tag: "3.2.19"
    pullPolicy: IfNotPresent
  # For each pod. A connection takes two open files, and 32 KiB of buffers while it is busy.
  maxConnections: 8000
  # A broker's clients are disconnected after it fails three checks in a row.
  checkInterval: 500ms
  checkTimeout: 1s
  # Address blocks that contain the proxy's pods. Brokers accept the PROXY protocol from them, on ports that the NetworkPolicy
  # opens only to the proxy.
  podNetworks: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 100.64.0.0/10, 240.0.0.0/4, "fc00::/7"]
  # Address blocks of a load balancer in front of the proxy that sends the PROXY protocol itself.
  acceptProxyFrom: []
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 512Mi}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}

# Replication with a second site, which is usually a release in another Kubernetes cluster. Not with mode=sql.
site:
  # The names of this site and of the other one, as given to `replicamq site init`.
  name: ""
  peerName: ""
  # The initial role: "primary" or "standby". Afterwards, `replicamq site` commands change the roles.
  role: primary
  # HOST:PORT of the other site's Service FULLNAME-site, or of its nodes. One of the two sites may leave this empty.
  peers: []
  # A Secret with this site's files from `replicamq site init`: site-token, site-ca.pem, site.pem and site.key.
  existingSecret: ""
  # Whether a restarted primary site waits for the other site, or for `replicamq site resume`, before it serves.
  # With null, it waits once it has a standby site.
  waitForPeer: null
  # The Service FULLNAME-site, on port 61620.
  service:
    type: LoadBalancer  # or NodePort or ClusterIP
    nodePort: 0  # any
    loadBalancerClass: ""
    loadBalancerSourceRanges: []
    annotations: {}

rollout:
  # How long the cluster's DNS caches a pod's address. The master and ZooKeeper's leader restart this long after the other pods.
  dnsCache: 30s

# The controller that restarts outdated pods one at a time, and the chart's Jobs.
tools:
  # How long a Job waits for restarts or a resize. Give Helm a --timeout that is long enough too.
  timeoutSeconds: 3600
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 256Mi}
  # For example, to keep a service mesh's sidecar out of the Jobs.
  podAnnotations: {}
  podLabels: {}

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may reach the client ports. If empty, anyone may.
  clientsFrom: []
  # Peers that may reach the admin port, which serves the console and the metrics. If empty, anyone may.
  adminFrom: []
  # Peers that may reach the port for the other site. If empty, anyone may.
  siteFrom: []
  # More ingress rules for the brokers' pods.
  extraIngress: []

monitoring:
  # These two need the Prometheus Operator. Set `labels` to those that your Prometheus selects.
  serviceMonitor:
    enabled: false
    interval: 15s
    labels: {}
  alerts:
    enabled: false
    labels: {}
    # The names of alerts to leave out.
    disabled: []
  # A ConfigMap for Grafana's dashboard sidecar.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"

backup:
  enabled: false
  schedule: "0 3 * * *"
  timeZone: Etc/UTC
  # The number of complete backups to keep. The volume needs space for one more.
  keep: 7
  # Bytes per second, such as 50MiB. If empty, there is no limit.
  rate: ""
  # A backup that takes longer is stopped, so that it does not block the next one.
  deadlineSeconds: 21600
  # A claim to write to. If empty, the chart creates one, which `helm uninstall` keeps.
  existingClaim: ""
  size: 20Gi
  storageClass: ""
  resources:
    requests: {cpu: 50m, memory: 128Mi}

restore:
  # A claim with backups. If set, a new release of one broker starts from one of them.
  claim: ""
  # The backup's directory on that claim, or `latest`.
  backup: latest
  # Take clients with that one broker. Otherwise mode=replicated waits for the upgrade that adds the others.
  serveAlone: false
