"""What the Java programs here are run against: ActiveMQ, whose clients they are, or a cluster of ours with the same policies."""

from functools import partial
from pathlib import Path

from support.brokers import doors
from support.activemq.broker import ActiveMQ
from cluster_handle import LocalCluster, binary
from support.brokers.memory_broker import MemoryBroker
from support.java.stores import trust_store

HERE = Path(__file__).resolve().parent
LOG_LINES_SHOWN = 30
LONG_LEASES = {"replicated": 'lease = "5s"\nsuspicion = "6s"\n'}
LONG_LEASES |= dict.fromkeys(("shared", "postgres", "mariadb", "mysql"), 'lease = "60s"\n')


class Original:
    """ActiveMQ, one process."""

    # Where things may come twice, as if they were new, when it dies: a durable subscriber's messages lose their marks, and of a
    # transaction that its client replays the sends may count without the acknowledgements. Answers are refused if who asked is
    # not back yet.
    unjudged = ("durable", "transacted", "two-phase", "answered")

    # How to decide about a prepared transaction by hand: nothing but JMX.
    operator = ""

    def __init__(self, folder: Path):
        self.certificates = folder / "activemq"
        self.broker = ActiveMQ(self.certificates, (HERE / "activemq.xml").read_text(), "1g", "openwire", "ssl", "stomp")
        self.broker.add_stomp_transformations()
        doors.certificates(self.certificates)
        for_java(self.certificates)

    def start(self) -> None:
        self.broker.start()

    def stop(self) -> None:
        self.broker.stop()

    def address(self, protocol: str) -> str:
        """HOST:PORT for clients that speak this."""
        return f"127.0.0.1:{self.broker.ports[protocol]}"

    def addresses(self) -> list[str]:
        """Of all brokers, for JMS clients that fail over."""
        return [self.address("openwire")]

    def fail(self) -> None:
        """Kills it. Returns once it takes clients again."""
        self.broker.kill()
        self.broker.start()


class Ours:
    """Three nodes. Each client port takes what clients of either protocol say."""

    unjudged = ()
    new_cluster = LocalCluster

    def __init__(self, folder: Path):
        self.cluster = self.new_cluster(folder / "cluster")
        self.certificates = self.cluster.folder
        self.cluster.run("configure", str(HERE / "policies.toml"))
        doors.add(self.certificates, client_auth="need")
        doors.add_user(self.certificates)
        for_java(self.certificates)
        self.operator = f"{binary()} transactions --config {self.cluster.folder / 'node-1.toml'}"

    def start(self) -> None:
        self.cluster.run("start")

    def stop(self) -> None:
        self.cluster.run("stop")

    def use_long_lease(self, is_long: bool) -> None:
        """With a long lease, a pause of a busy machine does not depose the master. It applies at the next start."""
        keys = LONG_LEASES[self.cluster.store]
        for path in self.cluster.folder.glob("node-*.toml"):
            path.write_text((keys if is_long else "") + path.read_text().removeprefix(keys))

    def show_logs(self) -> None:
        """Prints the end of each broker's log, which is deleted with the folder."""
        for log in sorted(self.cluster.folder.glob("node-*.log")):
            print(f"The end of {log.name}:", *log.read_text(errors="replace").splitlines()[-LOG_LINES_SHOWN:], sep="\n  ", flush=True)

    def address(self, protocol: str) -> str:
        """HOST:PORT of the master."""
        if protocol == "ssl":
            return doors.of_master(self.cluster, "ssl")
        clients = self.cluster.clients("JMS_URI" if protocol == "openwire" else "BROKER_URI")
        return "%s:%d" % clients[self.cluster.master()["master"]]

    def addresses(self) -> list[str]:
        return ["%s:%d" % client for client in self.cluster.clients("JMS_URI").values()]

    def fail(self) -> None:
        """Kills the master. Returns once there is another, and the one that was killed follows it."""
        master = self.cluster.master()["master"]
        self.cluster.kill(master)
        self.cluster.master(besides=master)
        self.cluster.restart(master)
        self.cluster.complete()


class InMemory(Ours):
    """One standalone broker with the memory store. It loses its messages when it stops, so the drills do not apply."""

    new_cluster = MemoryBroker


class Standby(Ours):
    """A master and a standby on a shared directory or a database."""

    def __init__(self, folder: Path, store: str):
        self.new_cluster = partial(LocalCluster, store=store)
        super().__init__(folder)


class Journaled(Ours):
    """One broker with a journal in front of PostgreSQL."""

    new_cluster = partial(LocalCluster, store="journal")

    def fail(self) -> None:
        """Kills the broker. Returns once it has restarted."""
        self.cluster.run("kill-node", "1", quiet=True)
        self.cluster.run("start", quiet=True)


def for_java(folder: Path) -> None:
    """The certificates of the broker and of a client, and the authority, as Java wants them: broker.p12, orders.p12, ca.p12."""
    for name in ("broker", "orders"):
        doors.openssl(
            folder, "pkcs12", "-export", "-in", f"{name}.pem", "-inkey", f"{name}.key", "-out", f"{name}.p12", "-passout", "pass:secret"
        )
    trust_store(folder / "ca.pem", "secret")


KINDS = {"activemq": Original, "replicamq": Ours, "memory": InMemory, "journal": Journaled}
KINDS |= {store: partial(Standby, store=store) for store in ("shared", "postgres", "mariadb", "mysql")}
