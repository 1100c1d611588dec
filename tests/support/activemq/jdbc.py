"""Debian's ActiveMQ with its JDBC store."""

from pathlib import Path

from support.activemq.broker import PLAIN, ActiveMQ
from support.services.databases import Database

JARS = Path("/usr/share/java")
DRIVERS = {
    "postgres": ("postgresql", "org.postgresql.Driver", "jdbc:postgresql"),
    "mariadb": ("mariadb-java-client", "org.mariadb.jdbc.Driver", "jdbc:mariadb"),
}
POOL = ("commons-dbcp2", "commons-pool2")
# More than the producers and consumers of any caller, so that none waits for a connection.
CONNECTIONS = 24
# The default locker keeps a transaction open, which stops PostgreSQL from reclaiming dead rows in every database.
ADAPTER = """<jdbcPersistenceAdapter dataSource="#pool" lockKeepAlivePeriod="5000">
<locker><lease-database-locker lockAcquireSleepInterval="10000"/></locker></jdbcPersistenceAdapter>"""


def missing_jars(kind: str) -> list[str]:
    return [name for name in (DRIVERS[kind][0], *POOL) if not (JARS / f"{name}.jar").exists()]


def activemq_on(folder: Path, database: Database, heap: str) -> ActiveMQ:
    """A broker that is not started yet. The pool keeps its connections and caches prepared statements."""
    jar, driver, scheme = DRIVERS[database.server.kind]
    properties = {
        "driverClassName": driver,
        "url": f"{scheme}://127.0.0.1:{database.server.port}/{database.name}",
        "username": database.user,
        "password": database.password,
        "maxTotal": CONNECTIONS,
        "maxIdle": CONNECTIONS,
        "poolPreparedStatements": "true",
        "testOnBorrow": "false",
    }
    pool = '<bean id="pool" class="org.apache.commons.dbcp2.BasicDataSource" destroy-method="close">'
    pool += "".join(f'<property name="{name}" value="{value}"/>' for name, value in properties.items()) + "</bean>"
    xml = PLAIN.replace('<kahaDB directory="{folder}/data/kahadb"/>', ADAPTER)
    broker = ActiveMQ(folder, xml.replace("</beans>", pool + "</beans>"), heap, "openwire", "stomp")
    (folder / "lib").mkdir()
    for name in (jar, *POOL):
        (folder / f"lib/{name}.jar").symlink_to(JARS / f"{name}.jar")
    return broker
