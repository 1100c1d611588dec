"""The ledger reports lost messages, stalled workloads and violations."""

from support.ledger import Ledger


def ledger_of(*events):
    ledger = Ledger(["a", "b"])
    for now, line in events:
        ledger.record(line, now)
    return ledger


def test_a_confirmed_message_must_reach_its_own_workload():
    ledger = ledger_of((0, "a confirmed 1"), (0, "a confirmed 2"), (0, "a received 1"), (0, "b received 2"))
    assert ledger.losses() == ["a did not receive 1 confirmed messages, such as [2]"]


def test_redelivered_and_unconfirmed_messages_are_allowed():
    ledger = ledger_of((0, "a received 1"), (0, "a confirmed 1"), (0, "a received 1"), (0, "a received 2"))
    assert (ledger.losses(), ledger.violations(), ledger.accounts["a"].repeated) == ([], [], 1)


def test_a_workload_that_only_retries_has_stalled():
    ledger = ledger_of((50, "a progress"), (50, "b retry refused"))
    assert ledger.stalls(60, pause_max=60) == []
    assert ledger.stalls(70, pause_max=60) == ["b made no progress for 70 s; the limit is 60 s"]


def test_later_progress_does_not_excuse_a_stall():
    ledger = ledger_of((1, "a progress"), (50, "b progress"), (90, "a progress"), (91, "a progress"))
    assert ledger.stalls(92, pause_max=60) == ["a made no progress for 89 s; the limit is 60 s"]


def test_a_violation_is_reported():
    assert ledger_of((0, "a violation corrupt body\n")).violations() == ["a violation corrupt body"]
