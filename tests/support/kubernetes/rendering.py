"""Renders the chart without a cluster."""

import functools
import json
from typing import Any

import yaml

from support.kubernetes.namespaces import Object
from support.kubernetes.programs import CHART, HELM, run
from support.lacking import not_tested


class Loader(yaml.CSafeLoader):
    """Refuses duplicate keys, as the API server does."""

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> Any:
        mapping = super().construct_mapping(node, deep)
        assert len(mapping) == len(node.value), f"duplicate key among {[key.value for key, _ in node.value]}"
        return mapping


def helm(*arguments: object, stdin: str = "") -> str:
    if not HELM.exists():
        not_tested("Helm is not installed: run `make deps`")
    return run(HELM, *arguments, stdin=stdin)


def parse(text: str) -> list[Object]:
    return [each for each in yaml.load_all(text, Loader) if each]


@functools.cache
def template(values: str, release: str, namespace: str) -> str:
    return helm("template", release, CHART, "--namespace", namespace, "--values=-", stdin=values)


def render(values: Object, release: str = "mq", namespace: str = "shop") -> list[Object]:
    return parse(template(json.dumps(values), release, namespace))


def find(objects: list[Object], kind: str, name: str = "mq-replicamq") -> Object:
    [found] = [each for each in objects if (each["kind"], each["metadata"]["name"]) == (kind, name)]
    return found


def pods(objects: list[Object]) -> list[Object]:
    """The pods, and the pod templates of all workloads."""
    specs = [each["spec"].get("jobTemplate", each)["spec"] for each in objects if "spec" in each]
    templates = [spec["template"] for spec in specs if "template" in spec]
    return templates + [each for each in objects if each["kind"] == "Pod"]
