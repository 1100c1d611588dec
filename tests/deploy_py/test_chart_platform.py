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


def test_common_metadata_reaches_every_object_and_pod_but_no_selector():
    values = {"backup": ON, "externalService": ON, "monitoring": {"serviceMonitor": ON, "alerts": ON, "dashboard": ON}}
    labels = {"team": "42", "app.kubernetes.io/name": "other"}
    plain, marked = render(values), render(values | {"commonLabels": labels, "commonAnnotations": {"owner": "a: b"}})
    for before, after in zip(plain + pods(plain), marked + pods(marked), strict=True):
        assert after["metadata"]["labels"] == before["metadata"]["labels"] | {"team": "42"}
        assert after["metadata"]["annotations"] == before["metadata"].get("annotations", {}) | {"owner": "a: b"}
        for immutable in ("selector", "volumeClaimTemplates"):
            assert after.get("spec", {}).get(immutable) == before.get("spec", {}).get(immutable)


def test_only_the_tools_opt_out_of_a_mesh():
    objects = render({"backup": ON, "tools": {"podLabels": {"inject": "false"}}})
    labels = [pod["metadata"]["labels"] for pod in pods(objects)]
    meshed = {each["app.kubernetes.io/component"] for each in labels if "inject" not in each}
    assert meshed == {"broker", "zookeeper", "proxy"}


def test_no_local_volume_blocks_the_cluster_autoscaler():
    for pod in pods(render({}) + render({"mode": "sql", "sql": {"url": "postgres://db/mq"}})):
        if local := {each["name"] for each in pod["spec"].get("volumes", []) if each.get("emptyDir") == {}}:
            safe = pod["metadata"]["annotations"]["cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"]
            assert local <= set(safe.split(","))


def test_brokers_take_an_account_init_containers_and_claim_labels():
    given = {"serviceAccountName": "mq", "initContainers": [{"name": "wait", "image": "localhost/wait"}]}
    spec = find(render(given | {"persistence": {"labels": {"snapshot": "daily"}}}), "StatefulSet")["spec"]
    assert {key: spec["template"]["spec"][key] for key in given} == given
    assert spec["volumeClaimTemplates"][0]["metadata"]["labels"] == {"snapshot": "daily"}
