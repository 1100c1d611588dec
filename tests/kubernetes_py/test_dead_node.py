"""The master and one proxy fall silent together, while clients use the URLs of the install notes."""

import re

from support.failover.fleet import Fleet, java
from support.kubernetes.drills.cluster import Cluster
from support.kubernetes.drills.pods import PodWatch
from support.kubernetes.release import SMALL

# By default, a Java client spends 30 s on one attempt at the dead proxy.
SECONDS_MAX = 28
PORTS = {"tcp": 61616, "amqp": 5672}


def test_clients_pass_a_dead_proxy(release):
    java()
    users = {scheme: [f"{scheme}-{number}" for number in range(6)] for scheme in PORTS}
    tables = [f'[[user]]\nname = "{name}"\npassword = "{name}-secret"\n' for names in users.values() for name in names]
    notes = release.install({"zookeeper": SMALL["zookeeper"], "definitions": {"toml": "".join(tables)}})
    with release.namespace.node.inside(), PodWatch(release.namespace) as watch, Fleet() as fleet:
        for scheme, port in PORTS.items():
            url = re.search(rf"failover:\({scheme}\S+", notes)[0]
            fleet.add_java(url.replace("ADDRESS", f"{release.host}:{port}"), users[scheme])
        fleet.await_work()
        cluster, proxy = Cluster(release, watch), min(watch.current("proxy"))
        with cluster.silent(cluster.master(), proxy):
            seconds = fleet.await_work()
            assert watch.current("proxy")[proxy].is_ready
        print(f"every client worked after {seconds:.1f} s")
        assert seconds < SECONDS_MAX
