# Allows `kubectl exec` and `kubectl logs`.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kubelet-api
roleRef:
  kind: ClusterRole
  name: system:kubelet-api-admin
subjects:
  - kind: User
    name: kube-apiserver-kubelet-client
---
# volumes.py supplies the volumes.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: local
  annotations:
    storageclass.kubernetes.io/is-default-class: "true"
provisioner: kubernetes.io/no-provisioner
