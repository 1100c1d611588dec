# What the chart needs on the test node: the local images, and no reserved CPU.
image: { repository: localhost/replicamq, tag: test, pullPolicy: Never }
resources: { requests: { cpu: 1m } }
zookeeper:
  image: { repository: localhost/zookeeper, tag: test, pullPolicy: Never }
  resources: { requests: { cpu: 1m } }
proxy:
  image: { repository: localhost/haproxy, tag: test, pullPolicy: Never }
  resources: { requests: { cpu: 1m } }
# Nothing assigns an address to a LoadBalancer here.
externalService: { type: NodePort }
# The node has no DNS cache.
rollout: { dnsCache: 2s }
