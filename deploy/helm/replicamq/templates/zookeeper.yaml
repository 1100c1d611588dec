{{- define "replicamq.zookeeperConfig" -}}
dataDir=/data
clientPort=2181
tickTime=1000
initLimit=10
syncLimit=5
maxClientCnxns=0
admin.enableServer=false
4lw.commands.whitelist=srvr
autopurge.snapRetainCount=3
autopurge.purgeInterval=1
# In KiB. Every restart begins a log file of this size.
preAllocSize=4096
# A pod's own name may not resolve yet when its server starts.
quorumListenOnAllIPs=true
# Keep looking for the other servers, whose addresses change with every restart.
fastleader.maxNotificationInterval=2000
cnxTimeout=2000
{{- range $ordinal, $host := include "replicamq.zookeeperHosts" . | fromYamlArray }}
server.{{ add1 $ordinal }}={{ $host }}:2888:3888
{{- end }}
{{- end }}

{{- if include "replicamq.hasZookeeper" . }}
{{- $name := print (include "replicamq.fullname" .) "-zookeeper" }}
{{- $values := .Values.zookeeper }}
{{- $config := include "replicamq.zookeeperConfig" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "replicamq.metadata" (list . "-zookeeper" "zookeeper") | nindent 2 }}
data:
  zoo.cfg: |
    {{- $config | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "replicamq.metadata" (list . "-zookeeper" "zookeeper") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "replicamq.selector" (list . "zookeeper") | nindent 4 }}
  ports:
    - {name: client, port: 2181}
    - {name: quorum, port: 2888}
    - {name: election, port: 3888}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "replicamq.metadata" (list . "-zookeeper" "zookeeper" (dict "replicamq/servers" (toString $values.replicaCount))) | nindent 2 }}
spec:
  replicas: {{ $values.replicaCount }}
  serviceName: {{ $name }}
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ ternary "RollingUpdate" "OnDelete" (empty (include "replicamq.isRedundant" .)) }}
  selector:
    matchLabels:
      {{- include "replicamq.selector" (list . "zookeeper") | nindent 6 }}
  template:
    metadata:
      {{- include "replicamq.podMetadata" (list . "zookeeper" (sha256sum $config) $values) | nindent 6 }}
    spec:
      {{- include "replicamq.pod" (list . 1000 $values) | nindent 6 }}
      {{- include "replicamq.spread" (list . "zookeeper" $values) | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: zookeeper
          {{- include "replicamq.container" (list . $values.image) | nindent 10 }}
          command:
            - bash
            - -ec
            - |
              declare -i id="${HOSTNAME##*-} + 1"
              echo "$id" >/data/myid
              declare -ix ZK_SERVER_HEAP="${MEMORY_LIMIT_MIB:-512} / 2"
              exec zkServer.sh start-foreground
          env:
            - name: JVMFLAGS
              value: {{ print "-Dsun.net.inetaddr.ttl=1 -Dsun.net.inetaddr.negative.ttl=0 " $values.jvmFlags | quote }}
            - name: JMXDISABLE
              value: "true"
            {{- if ($values.resources.limits).memory }}
            - name: MEMORY_LIMIT_MIB
              valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}
            {{- end }}
          ports:
            - {name: client, containerPort: 2181}
            - {name: quorum, containerPort: 2888}
            - {name: election, containerPort: 3888}
          # A server always answers `srvr`, but has a mode only while it is part of a quorum.
          readinessProbe:
            exec:
              command: [bash, -c, "exec 3<>/dev/tcp/127.0.0.1/2181 && printf srvr >&3 && grep ^Mode: <&3"]
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          livenessProbe:
            exec:
              command: [bash, -c, "exec 3<>/dev/tcp/127.0.0.1/2181 && printf srvr >&3 && grep . <&3"]
            initialDelaySeconds: 60
            periodSeconds: 30
            timeoutSeconds: 10
          resources: {{ toJson $values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            # Only this file, because the image's logging configuration is next to it.
            - {name: config, mountPath: /conf/zoo.cfg, subPath: zoo.cfg, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - {name: tmp, mountPath: /logs}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    {{- include "replicamq.claim" $values.persistence | nindent 4 }}
{{- end }}
