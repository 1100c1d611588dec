"""Each variant of the chart renders objects and configuration that Kubernetes, the broker and HAProxy accept."""

import base64
import functools
import json
import re
import subprocess
import tomllib

import kubernetes_validate
import pytest
import yaml

from support.brokers import doors
from support.kubernetes.programs import CHART, CommandError, run
from support.kubernetes.rendering import find, helm, parse, pods, render
from support.matrix import long_except
from support.services.prometheus import installed

METADATA = yaml.safe_load((CHART / "Chart.yaml").read_text())
OLDEST_KUBERNETES = re.search(r"\d+\.\d+", METADATA["kubeVersion"])[0]
CUSTOM_APIS = {"cert-manager.io/v1", "monitoring.coreos.com/v1"}
PASSWORD = 'a "quoted" \\ $HOME & pässword'
ON = {"enabled": True}
SQL = {"url": "postgres://localhost/mq?sslmode=verify-full", "user": "mq", "existingSecret": "db", "caSecret": "db"}
ENSEMBLE = {"address": "localhost:2281", "tlsSecret": "zk", "clientCertificate": True, "saslSecret": "zk"}
SITE = {"name": "west", "peerName": "east", "existingSecret": "site"}
SITE_SETTINGS = ",".join(f"site.{key}={value}" for key, value in SITE.items())
PLACEMENT = {
    "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"key": "dedicated", "operator": "Exists"}],
    "priorityClassName": "high",
    "podLabels": {"team": "42"},
    "podAnnotations": {"note": "a: {{ b }}"},
}
ACTIVEMQ = """<beans xmlns="http://www.springframework.org/schema/beans">
  <broker xmlns="http://activemq.apache.org/schema/core" brokerName="old">
    <plugins><simpleAuthenticationPlugin><users>
      <authenticationUser username="shop" password="secret" groups="shop"/>
    </users></simpleAuthenticationPlugin></plugins>
    <transportConnectors><transportConnector uri="tcp://0.0.0.0:61616"/></transportConnectors>
  </broker>
</beans>"""
VARIANTS = {
    "default": {},
    "standalone": {"mode": "standalone", "restore": {"claim": "backups"}, "activemq": {"xml": ACTIVEMQ}},
    "sql": {"mode": "sql", "sql": SQL},
    "existing": {
        "zookeeper": {"external": ENSEMBLE},
        "auth": {"existingSecret": "logins", "users": [{"name": "app", "existingSecret": "app"}]},
        "tls": {"existingSecret": "certificate", "publicSecret": "public"},
        "ingress": {"host": "mq.example.com", "className": "nginx"},
        "backup": ON | {"existingClaim": "backups"},
        "fixedUserIds": False,
        "ipv6": True,
        "site": SITE | {"role": "standby", "peers": ["localhost:7000"]},
    },
    "everything": {
        **PLACEMENT,
        "replicaCount": 5,
        "zookeeper": PLACEMENT | {"replicaCount": 5},
        "proxy": PLACEMENT | {"acceptProxyFrom": ["192.0.2.0/24"]},
        "spread": {"nodes": "required", "zones": "required"},
        "imagePullSecrets": [{"name": "registry"}],
        "config": {"log_format": "json", "duplicate_window": 2_000_000},
        "connectors": {"ws": None, "tunnel": ON | {"protocol": "openwire", "scheme": "https", "port": 8443}},
        "definitions": {"toml": 'admin_groups = ["ops"]\n[[permission]]\nqueue = ">"\nread = ["apps"]'},
        "externalService": ON,
        "site": SITE | {"waitForPeer": True, "service": {"type": "NodePort", "nodePort": 31620}},
        "tls": {"certManager": ON},
        "networkPolicy": {"clientsFrom": [{"podSelector": {}}], "adminFrom": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]},
        "monitoring": {"serviceMonitor": ON, "alerts": ON, "dashboard": ON},
        "backup": ON | {"rate": "50MiB", "storageClass": "slow"},
    },
}
each_variant = pytest.mark.parametrize("variant", VARIANTS)
one_variant = pytest.mark.parametrize("variant", long_except(VARIANTS, "everything"))


@functools.cache
def validate(text, version):
    """The cache skips the objects that the variants share."""
    kubernetes_validate.validate(json.loads(text), version, strict=True)


def validate_all(objects, version):
    for each in objects:
        if each["apiVersion"] not in CUSTOM_APIS:
            validate(json.dumps(each), version)
    assert len({(each["kind"], each["metadata"]["name"]) for each in objects}) == len(objects)


@one_variant
def test_helm_lints_the_chart(variant):
    helm("lint", "--strict", CHART, "--values=-", stdin=json.dumps(VARIANTS[variant]))


def test_the_chart_has_the_version_of_the_broker(replicamq):
    assert METADATA["appVersion"] in replicamq("--version").stdout.split()


@one_variant
@pytest.mark.parametrize(
    "version", [OLDEST_KUBERNETES, pytest.param(kubernetes_validate.latest_version(), marks=pytest.mark.long)]
)
def test_objects_match_the_kubernetes_schemas(variant, version):
    validate_all(render(VARIANTS[variant]), version)


@pytest.mark.long
@pytest.mark.parametrize("release", ["x" * 53, "123", "true", "a.b"])
def test_any_release_name_gives_valid_names(release):
    objects = render(VARIANTS["everything"], release, namespace="2024")
    validate_all(objects, OLDEST_KUBERNETES)
    for each in objects:
        name = each["metadata"]["name"]
        assert re.fullmatch(r"[a-z][-a-z0-9]*[a-z0-9]", name)
        assert len(name) <= (52 if each["kind"] in ("StatefulSet", "CronJob") else 63)


@each_variant
def test_pods_meet_the_restricted_level(variant):
    specs = [pod["spec"] for pod in pods(render(VARIANTS[variant]))]
    assert len(specs) >= 4
    for spec in specs:
        assert not spec.keys() & {"hostNetwork", "hostPID", "hostIPC"}
        assert "serviceAccountName" in spec or spec["automountServiceAccountToken"] is False
        for volume in spec.get("volumes", []):
            assert volume.keys() <= {"name", "configMap", "emptyDir", "persistentVolumeClaim", "projected", "secret"}
        for container in spec["containers"] + spec.get("initContainers", []):
            context = spec["securityContext"] | container["securityContext"]
            assert context.pop("runAsUser", None) != 0
            assert {key: value for key, value in context.items() if "Group" not in key} == {
                "runAsNonRoot": True,
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"]},
                "seccompProfile": {"type": "RuntimeDefault"},
            }
            assert not any("hostPort" in port for port in container.get("ports", []))


@pytest.mark.parametrize("variant", long_except(["default", "everything"], "everything"))
def test_an_upgrade_from_the_packaged_chart_renders_the_same_objects(variant, tmp_path):
    helm("package", CHART, "--destination", tmp_path)
    [package] = tmp_path.iterdir()
    options = ["--namespace=shop", "--is-upgrade", "--values=-"]
    again = helm("template", "mq", package, *options, stdin=json.dumps(VARIANTS[variant]))
    assert parse(again) == render(VARIANTS[variant])


@pytest.fixture(scope="module")
def other_secret(tmp_path_factory):
    """Stands for every Secret that the chart does not render."""
    folder = tmp_path_factory.mktemp("tls")
    doors.authority(folder)
    doors.issue(folder, "tls", "subjectAltName=DNS:*.shop.svc.cluster.local")
    files = {"ca.crt": "ca.pem", "tls.crt": "tls.pem", "tls.key": "tls.key"}
    files |= {"site-ca.pem": "ca.pem", "site.pem": "tls.pem", "site.key": "tls.key"}
    passwords = ["password", "admin-password", "monitor-password", "test-password", "zk-password", "user-app"]
    secret = dict.fromkeys(passwords, PASSWORD) | {"token": "0123456789abcdef" * 4, "username": "mq"}
    secret["site-token"] = "fedcba9876543210" * 4
    return secret | {key: (folder / name).read_text() for key, name in files.items()}


@each_variant
def test_the_broker_accepts_its_configuration(variant, tmp_path, environment, other_secret):
    """Runs the container's command with its variables and files, which are moved below `tmp_path`."""
    objects = render(VARIANTS[variant])
    spec = find(objects, "StatefulSet")["spec"]["template"]["spec"]
    [container] = spec["containers"]

    def moved(text):
        return re.sub(r"/(run|etc|var/lib)/replicamq", rf"{tmp_path}\g<0>", text)

    def secret(name):
        if name != "mq-replicamq-config":
            return other_secret
        return {key: base64.b64decode(value).decode() for key, value in find(objects, "Secret", name)["data"].items()}

    sources = {volume["name"]: volume.get("secret") for volume in spec["volumes"]}
    for mount in container["volumeMounts"]:
        folder = tmp_path / mount["mountPath"].lstrip("/")
        folder.mkdir(parents=True, exist_ok=True)
        if source := sources.get(mount["name"]):
            data = secret(source["secretName"])
            for item in source.get("items", [{"key": key, "path": key} for key in data]):
                (folder / item["path"]).write_text(moved(data[item["key"]]))

    variables = {"POD": "mq-replicamq-0", "MEMORY_LIMIT_MIB": "1024"}
    for entry in container["env"]:
        if "value" in entry:
            variables[entry["name"]] = moved(entry["value"].replace("$(POD)", variables["POD"]))
        elif entry["name"] not in variables:
            reference = entry["valueFrom"]["secretKeyRef"]
            variables[entry["name"]] = secret(reference["name"])[reference["key"]]

    command = [*map(moved, container["command"]), "--check-config"]
    folder = tmp_path / container["workingDir"].lstrip("/")
    done = subprocess.run(command, cwd=folder, env=environment | variables, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert tomllib.loads(done.stdout)["admin_token_login"] is False
    assert tomllib.loads(done.stdout).get("site_name") == VARIANTS[variant].get("site", {}).get("name")
    users = {user["name"]: user for user in tomllib.loads((folder / "definitions.toml").read_text())["user"]}
    assert users["app"]["password"] == PASSWORD
    assert ("shop" in users) == ("activemq" in VARIANTS[variant])


@pytest.mark.parametrize(
    "setting",
    [
        'admin_groups = "ops"',
        "admin_groups='ops' # not \"replicamq-admins\"",
        '"admin_groups" = """\nops"""',
        "admin_groups = '''ops, replicamq-admins'''",
        'admin_groups = [\n  "ops",\n]',
    ],
)
def test_the_charts_users_keep_their_roles_in_every_form_of_a_setting(tmp_path, setting):
    given = {"chart/users": "", "chart/tables.toml": "", "definitions/definitions.toml": f"{setting}\n"}
    for name, text in given.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    script = (CHART / "files/configure.sh").read_text().replace("/run/replicamq", str(tmp_path))
    subprocess.run(["bash", "-c", script], cwd=tmp_path, check=True)
    written = tomllib.loads((tmp_path / "definitions.toml").read_text())
    admins = written["admin_groups"]
    names = admins.split(",") if isinstance(admins, str) else admins
    assert {name.strip() for name in names} == {"ops", "replicamq-admins"}
    assert written["monitor_groups"] == ["replicamq-monitors"]


@pytest.mark.parametrize("variant", ["default", "existing", "everything"])
def test_haproxy_accepts_its_configuration(variant, tmp_path):
    file = tmp_path / "haproxy.cfg"
    file.write_text(find(render(VARIANTS[variant]), "ConfigMap", "mq-replicamq-proxy")["data"][file.name])
    run(installed("haproxy"), "-c", "-dW", "-f", file)


def test_the_schema_refuses_a_misspelled_key_in_every_section():
    free_form = re.compile(r"config|connectors|files|nodeSelector|requests|limits|.*[lL]abels|.*[aA]nnotations")
    typos = []

    def misspell(section, path):
        typos.append(f"{path}typo")
        inner = {key: value for key, value in section.items() if type(value) is dict and not free_form.fullmatch(key)}
        return {typos[-1]: 1} | {key: misspell(value, f"{path}{key}_") for key, value in inner.items()}

    with pytest.raises(CommandError) as refusal:
        render(misspell(yaml.safe_load((CHART / "values.yaml").read_text()), ""))
    assert [typo for typo in typos if f"'{typo}'" not in refusal.value.stderr] == []


def test_an_optional_key_without_a_value_counts_as_empty():
    pod = dict.fromkeys(PLACEMENT)
    values = pod | dict.fromkeys(["config", "imagePullSecrets", "extraEnv", "extraVolumes", "extraVolumeMounts"])
    values |= {section: {"existingSecret": None} for section in ("auth", "definitions", "sql", "tls")}
    values |= {"zookeeper": pod, "proxy": pod, "persistence": {"storageClass": None}, "restore": {"claim": None}}
    assert render(values) == render({})


def test_the_schema_names_each_bad_value():
    settings = {
        "mode": "cluster",
        "replicaCount": 0,
        "image.repository": "replicamq:0.3.0",
        "image.tag": 1.10,
        "persistence.size": "20GB",
        "resources.limits.memory": "1GiB",
        "connectors.mqtt.port": 70000,
        "zookeeper.replicaCount": 2,
        "networkPolicy.enabled": "false",
        "networkPolicy.clientsFrom": [{"matchLabels": {"app": "shop"}}],
        "tls.extraHosts": ["mq.example.com:61617"],
        "tls.certManager.duration": "90d",
        "backup.keep": 0,
        "backup.schedule": "daily",
        "restore.backup": "../other",
    }
    with pytest.raises(CommandError) as refusal:
        helm("template", CHART, *(f"--set-json={key}={json.dumps(value)}" for key, value in settings.items()))
    assert [key for key in settings if f"'/{key.replace('.', '/')}" not in refusal.value.stderr] == []


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ("replicaCount=4", "must be odd"),
        ("mode=standalone,replicaCount=3", "needs replicaCount=1"),
        ("mode=sql", "sql.url"),
        ("mode=sql,sql.url=postgres://db/mq,backup.enabled=true", "back up the database"),
        ("restore.claim=backups", "restore one broker"),
        ("tls.existingSecret=mine,tls.certManager.enabled=true", "set only one"),
        ("site.role=standby", "needs site.name"),
        (f"{SITE_SETTINGS},site.role=standby", "a copy of the primary's auth Secret"),
        (f"{SITE_SETTINGS},mode=sql,sql.url=postgres://db/mq", "replicate the database"),
        ("config.replicas=5", "config.replicas is set by the chart"),
        ("connectors.mqtt.port=6672", "both need port 6672"),
        ("externalService.enabled=true,externalService.ports={jms}", "jms is not one of"),
        ("monitoring.alerts.enabled=true,monitoring.alerts.disabled={NoMaster}", "no alert named NoMaster"),
    ],
)
def test_contradictory_values_are_refused(settings, message):
    with pytest.raises(CommandError) as refusal:
        helm("template", CHART, "--set", settings)
    assert message in refusal.value.stderr


@pytest.mark.parametrize("page", ["kubernetes.md", "kubernetes-operations.md"])
def test_the_values_in_the_manual_are_accepted(root, page):
    examples = re.findall(r"^```yaml\n(.*?)^```", (root / "docs" / page).read_text(), re.MULTILINE | re.DOTALL)
    assert examples
    for example in examples:
        assert render(yaml.safe_load(example)) != render({})
