"""What GitOps tools, container runtimes and admission policies need from the rendered chart."""

from support.kubernetes.rendering import find, pods, render

ON = {"enabled": True}


def test_a_restore_keeps_the_backup_claim_and_writes_nothing_to_it():
    name = "mq-replicamq-backup"
    objects = render({"backup": ON, "replicaCount": 1, "restore": {"claim": name}})
    assert find(objects, "PersistentVolumeClaim", name)["metadata"]["annotations"] == {
        "helm.sh/resource-policy": "keep",
        "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
        "kustomize.toolkit.fluxcd.io/prune": "disabled",
    }
    assert find(objects, "CronJob", name)["spec"]["suspend"]
    assert len([pod for pod in pods(objects) if name in str(pod["spec"].get("volumes"))]) == 2
    assert "suspend" not in find(render({"backup": ON}), "CronJob", name)["spec"]
