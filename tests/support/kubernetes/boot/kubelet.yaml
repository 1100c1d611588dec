apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication:
  x509:
    clientCAFile: /etc/kubernetes/pki/ca.crt
clusterDNS: [10.99.0.1]
clusterDomain: cluster.local
resolvConf: ""
# The machine's cgroups and kernel settings stay as they are.
cgroupsPerQOS: false
enforceNodeAllocatable: []
protectKernelDefaults: true
failSwapOn: false
oomScoreAdj: 0
# Images cannot be pulled again, and the disk's other users must not cause evictions.
imageGCHighThresholdPercent: 100
evictionHard:
  nodefs.available: 0%
