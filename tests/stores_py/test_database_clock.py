"""A database clock that goes back, which leaves the stored times in the future."""

import pytest

from support.brokers.nodes import until

pytestmark = pytest.mark.mariadb

QUEUE = "/queue/orders"
SET_BACK = "UPDATE ACTIVEMQ_LOCK SET TIME = TIME + 3600000; UPDATE ACTIVEMQ_BROKERS SET TIME = TIME + 3600000"


@pytest.mark.parametrize("is_journaled", [False, pytest.param(True, marks=pytest.mark.long)])
def test_the_lease_and_the_entry_of_a_dead_broker_still_expire(groups, database, is_journaled):
    group = groups.start(database, 1, lease=None, sql_journal=is_journaled)
    (broker,) = group.brokers
    until("the broker has registered", lambda: database.count("ACTIVEMQ_BROKERS"))
    ((dead,),) = database.run("SELECT PROCESS_ID FROM ACTIVEMQ_BROKERS")
    broker.kill()
    database.run(SET_BACK)
    group.start().master()
    until("the entry is removed", lambda: [dead] not in database.run("SELECT PROCESS_ID FROM ACTIVEMQ_BROKERS"))


@pytest.mark.long
def test_a_broker_takes_its_own_lease_again(groups, database, link):
    groups.callback(link.restore)
    group = groups.start(database, 1, lease=None, sql_url=database.url(link.port))
    group.send(QUEUE, [b"order"])
    link.cut()
    until("the lease lapses", lambda: not group.brokers[0].accepts_clients())
    database.run(SET_BACK)
    link.restore()
    assert group.contents(QUEUE) == [b"order"]


@pytest.mark.long
@pytest.mark.timing
def test_a_standby_with_a_shorter_lease_leaves_a_running_master_alone(groups, database):
    group = groups.create(database)
    group.brokers[1].configure(lease=None)
    group.start()
    latest = "SELECT MAX(TIME) FROM ACTIVEMQ_BROKERS"
    began_ms = int(database.run(latest)[0][0])
    until("the lease has not changed for 8 s", lambda: int(database.run(latest)[0][0]) > began_ms + 8000)
    assert database.run("SELECT EPOCH FROM ACTIVEMQ_LOCK") == [["1"]]
