"""Servers that exist before the chart is installed, each as one pod with a volume and a Service."""

from support.kubernetes import images
from support.kubernetes.namespaces import Namespace, Object, is_ready
from support.kubernetes.waiting import until


def start_server(namespace: Namespace, name: str, port: int, container: Object, user: int = 1000) -> str:
    """Returns HOST:PORT once the server listens. The volume `data` is at /data unless `container` moves it."""
    defaults = {
        "name": name,
        "imagePullPolicy": "Never",
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        "readinessProbe": {"tcpSocket": {"port": port}, "periodSeconds": 2},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    identity = {"runAsNonRoot": True, "runAsUser": user, "fsGroup": user}
    specs = {
        "PersistentVolumeClaim": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
        "Service": {"selector": {"server": name}, "ports": [{"name": name, "port": port}]},
        "Pod": {
            "securityContext": {**identity, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [defaults | container],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
        },
    }
    common = {"apiVersion": "v1", "metadata": {"name": name, "labels": {"server": name}}}
    namespace.apply(*({**common, "kind": kind, "spec": spec} for kind, spec in specs.items()))
    until(f"{name} is ready", lambda: is_ready(namespace.get("pod", name)))
    return f"{name}.{namespace.name}.svc.cluster.local:{port}"


def start_zookeeper(namespace: Namespace) -> str:
    variables = [{"name": "ZOO_ADMINSERVER_ENABLED", "value": "false"}]
    return start_server(namespace, "zookeeper", 2181, {"image": "localhost/zookeeper:test", "env": variables})


def start_postgres(namespace: Namespace, password: str) -> str:
    """The database and its owner are both named `activemq`."""
    image = images.postgres_image()
    namespace.node.load(image)
    container = {
        "image": image.tag,
        "env": [{"name": "DATABASE_PASSWORD", "value": password}],
        "volumeMounts": [{"name": "data", "mountPath": "/var/lib/database"}],
    }
    return start_server(namespace, "postgres", 5432, container, image.user_id())
