"""Generated JMS applications fare no worse on ReplicaMQ than on ActiveMQ 6, without a failure and with one restart."""

import pytest

from applications.campaign import Campaign
from applications.draw import draw
from support.seeds import SEED

# Between them, these have each client, XA, rollbacks in many sessions, durable subscriptions and requesters that leave.
FEW_SEEDS = (1, 4, 17, 24, 35)
MANY = 300


def check(folder, seeds):
    findings = Campaign(folder, folder / "references").findings([draw(seed) for seed in seeds])
    assert not findings, "\n".join(map(str, findings))


def test_a_few_applications_fare_no_worse_than_on_activemq(tmp_path):
    check(tmp_path, FEW_SEEDS)


@pytest.mark.long
def test_many_applications_fare_no_worse_than_on_activemq(tmp_path):
    check(tmp_path, range(SEED, SEED + MANY))
