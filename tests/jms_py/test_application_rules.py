"""The drawing of applications and the comparison of their outcomes, without a broker."""

import re
from collections import Counter
from dataclasses import fields, replace
from pathlib import Path

import pytest

from applications.campaign import Campaign, Finding, confirmed
from applications.compare import DIFFERENCES, SCENARIOS, Outcome, worse_measures
from applications.draw import Application, draw
from applications.run import SOURCES

DOCS = Path(__file__).resolve().parents[2] / "docs"
DRAWN = [draw(seed) for seed in range(1, 301)]
PLAIN = Application(
    seed=0,
    client="activemq6",
    mode="transacted",
    is_two_phase=False,
    sessions=4,
    consumers=1,
    uses_listeners=True,
    batch=1,
    prefetch=None,
    pooling="everything",
    shares_connection=False,
    destination="queue",
    replies="none",
    mixes_priorities=False,
    rate=4,
    rollback_rate=0,
    has_poison=False,
)
CLEAN = Outcome(
    confirmed=48,
    lost=0,
    stranded=0,
    repeats=0,
    dead_letters=0,
    unanswered=0,
    failed_commits=0,
    broken_connections=2,
    drain_seconds=12,
)


def worse(application=PLAIN, scenario="restart", reference=CLEAN, **ours):
    return worse_measures(application, scenario, reference, replace(CLEAN, **ours))


def test_a_seed_always_draws_the_same_application():
    assert [draw(each.seed) for each in reversed(DRAWN)] == DRAWN[::-1]
    assert len({replace(each, seed=0) for each in DRAWN}) > 290


def test_every_setting_varies_and_reaches_the_java_program():
    parser = (SOURCES / "Shape.java").read_text()
    for field in fields(Application):
        assert len({getattr(each, field.name) for each in DRAWN}) > 1, field.name
        assert field.name == "client" or f'values.get("{field.name}")' in parser


def test_every_client_meets_every_mode_that_it_has():
    modes = {"auto", "dups_ok", "client", "individual", "transacted"}
    expected = {"activemq6": modes | {"xa"}, "activemq5": modes | {"xa"}, "qpid": modes}
    assert {client: {each.mode for each in DRAWN if each.client == client} for client in expected} == expected


def test_most_applications_keep_the_default_prefetch():
    assert Counter(each.prefetch for each in DRAWN)[None] > 0.6 * len(DRAWN)


def test_only_applications_that_can_work_are_drawn():
    for each in map(draw, range(3000)):
        assert each.consumers >= 1
        assert each.rate * each.rollback_rate < each.sessions / 2
        if each.uses_listeners:
            assert each.prefetch != 0 and each.mode != "xa" and each.pooling == "everything" and each.batch == 1
        if each.mode == "dups_ok" or (each.mode == "auto" and not each.uses_listeners):
            assert not each.rollback_rate and not each.has_poison


@pytest.mark.parametrize("scenario", SCENARIOS)
@pytest.mark.parametrize(
    ("measure", "value"),
    {
        "confirmed": 10,
        "lost": 1,
        "stranded": 1,
        "repeats": 20,
        "dead_letters": 1,
        "unanswered": 20,
        "failed_commits": 8,
        "broken_connections": 3,
        "drain_seconds": 60,
    }.items(),
)
def test_each_measure_can_be_worse_or_better(scenario, measure, value):
    assert worse(scenario=scenario, **{measure: value}) == {measure}
    assert not worse(scenario=scenario, reference=replace(CLEAN, **{measure: value}))


def test_a_loss_is_worse_even_if_the_reference_loses_more():
    assert worse(reference=replace(CLEAN, lost=5), lost=1) == {"lost"}


def test_only_a_restart_excuses_the_work_in_progress():
    interrupted = {"repeats": 4, "unanswered": 4, "failed_commits": 2}
    assert not worse(**interrupted)
    assert worse(scenario="calm", **interrupted) == set(interrupted)


def test_a_repeat_may_replace_a_dead_letter_but_not_the_reverse():
    assert not worse(reference=replace(CLEAN, dead_letters=20), repeats=20)
    assert worse(reference=replace(CLEAN, repeats=20), dead_letters=20) == {"dead_letters"}


def test_a_documented_difference_excuses_only_its_applications_and_measures():
    batches = replace(PLAIN, mode="client", mixes_priorities=True)
    assert worse(batches, repeats=40, dead_letters=1) == {"dead_letters"}
    assert worse(replace(batches, mixes_priorities=False), repeats=40) == {"repeats"}
    assert worse(replace(batches, client="qpid"), repeats=40) == {"repeats"}
    rolls_back = replace(PLAIN, rollback_rate=0.1)
    assert worse(rolls_back, failed_commits=28, repeats=28, broken_connections=3) == {"broken_connections"}
    assert worse(rolls_back, failed_commits=50) == {"failed_commits"}
    qpid = replace(PLAIN, client="qpid")
    assert not worse(qpid, repeats=40)
    assert worse(qpid, "calm", repeats=40) == {"repeats"}


@pytest.mark.parametrize("difference", DIFFERENCES, ids=lambda each: each.heading)
def test_the_manual_explains_each_difference(difference):
    assert re.search(rf"^#+ {difference.heading}$", (DOCS / difference.page).read_text(), re.MULTILINE)


def finding(*measures, scenario="restart"):
    return Finding(PLAIN, scenario, frozenset(measures), CLEAN, CLEAN)


def test_a_finding_needs_the_same_measure_in_both_runs_unless_it_is_a_loss():
    assert confirmed([finding("repeats", "stranded")], [finding("repeats")]) == [finding("repeats")]
    assert not confirmed([finding("repeats")], [])
    assert not confirmed([finding("repeats")], [finding("stranded"), finding("repeats", scenario="calm")])
    assert confirmed([finding("lost")], []) == [finding("lost")]


def test_a_kept_reference_belongs_to_one_application_and_run(tmp_path):
    campaign = Campaign(tmp_path, tmp_path)
    runs = [(PLAIN, 1), (PLAIN, 2), (replace(PLAIN, sessions=8), 1)]
    assert len({campaign.reference_file(*run) for run in runs}) == len(runs)
