"""A node without the cluster's users and rules neither joins it nor becomes its master, unless that is forced."""

from cluster_handle import ask
from support.brokers.nodes import WAIT_SECONDS, until
from support.brokers.resizable import Resizable
from support.clients.logins import rules

ACCESS = '[[user]]\nname = "shop"\npassword = "secret"\ngroups = ["orders"]\n' + rules("orders")
TIMEOUT = ("--timeout", f"{WAIT_SECONDS}s")


def join_secured(cluster, name):
    node = cluster.nodes[name].configure(cluster.zookeeper, replicas=1)
    node.configuration.write_text(node.configuration.read_text() + ACCESS)
    return node.join()


def test_an_open_node_needs_force_to_join_and_to_become_master(tmp_path):
    with Resizable(tmp_path) as cluster:
        first = join_secured(cluster, "n1")
        cluster.master(1)

        cluster.command("add", "n2", "--no-wait")
        cluster.join("n2")
        assert "lacks the cluster's users and permission rules" in cluster.command("add", "n2", *TIMEOUT, status=1)
        until("the master holds the node back", lambda: "n2 is not added while it lacks" in first.log())
        assert not cluster.view()["n2"]["filled"] and ask(first.configuration)["replicas"] == 1
        cluster.nodes["n2"].kill()
        join_secured(cluster, "n2")
        cluster.master(2)
        until("the addition is complete", lambda: not cluster.view()["n2"].get("change"))

        cluster.command("add", "n3", "--no-wait")
        cluster.join("n3")
        cluster.command("add", "n3", *TIMEOUT, status=1)
        assert "n3 has caught up and votes" in cluster.command("add", "n3", "--force", *TIMEOUT)
        master = cluster.master(3)
        refused = master.command("cluster", "transfer", "n3")
        assert refused.returncode == 1 and "lacks the master's users and permission rules" in refused.stderr
        chosen = master.command("cluster", "transfer", "--dry-run")
        assert chosen.returncode == 0 and "n3" not in chosen.stdout
        forced = master.command("cluster", "transfer", "n3", "--force")
        assert forced.returncode == 0, forced.stderr

        problems = ask(cluster.master(3).configuration)["problems"]
        remedies = {one["remedy"] for one in problems if one["code"].endswith("_differ")}
        assert remedies == {"Copy the users, rules and policies of n1 to n3, and restart n3."}
