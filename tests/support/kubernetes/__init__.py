"""A one-node Kubernetes in Linux namespaces, and the Helm chart on it."""
