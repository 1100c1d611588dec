"""A pool of `local` volumes. Unlike those of the built-in host path provisioner, they honour a pod's fsGroup."""

import json
import secrets
import shutil
from typing import Any

from support.kubernetes.node import Node

SPARE_VOLUMES = 60


def new_volume(node: Node) -> dict[str, Any]:
    name = f"volume-{secrets.token_hex(6)}"
    # Like a new ext4 file system, it belongs to root and is not quite empty.
    (node.root / "volumes" / name / "lost+found").mkdir(mode=0o700, parents=True)
    on_any_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name},
        "spec": {
            "storageClassName": "local",
            "capacity": {"storage": "1Ti"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": f"/volumes/{name}"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [on_any_node]}},
        },
    }


def replenish(node: Node) -> None:
    """Deletes the volumes of deleted claims, and refills the pool with new ones."""
    with node.locked("volumes"):
        volumes = json.loads(node.kubectl("get", "persistentvolumes", "--output=json"))["items"]
        if released := [volume["metadata"]["name"] for volume in volumes if volume["status"]["phase"] == "Released"]:
            node.kubectl("delete", "persistentvolumes", *released)
        for name in released:
            shutil.rmtree(node.root / "volumes" / name)
        spare = sum("claimRef" not in volume["spec"] for volume in volumes)
        if new := [json.dumps(new_volume(node)) for _ in range(SPARE_VOLUMES - spare)]:
            node.kubectl("create", "--validate=false", "--filename=-", stdin="\n".join(new))
