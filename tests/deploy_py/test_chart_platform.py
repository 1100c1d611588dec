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


def test_images_are_fully_qualified_and_one_value_selects_a_mirror():
    own = "registry.example.com/replicamq"
    for mirror, registry in {"": "docker.io", "mirror.example.com/hub/": "mirror.example.com/hub"}.items():
        objects = render({"image": {"repository": own}, "imageMirror": mirror})
        images = {each["image"].split(":")[0] for pod in pods(objects) for each in pod["spec"]["containers"]}
        assert images == {own, f"{registry}/library/zookeeper", f"{registry}/library/haproxy"}
