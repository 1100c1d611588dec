"""Every setting that the report calls "applied" has a scenario, or a reason in exceptions/."""

import ast
import tomllib

import pytest

from applied_settings import HERE, applied, canonical, literals, samples, schema

REASONS = {"missing_in_debian", "not_observable"}


def with_scenario():
    nodes = (node for path in HERE.glob("test_*.py") for node in ast.walk(ast.parse(path.read_text())))
    calls = (node for node in nodes if isinstance(node, ast.Call) and ast.unparse(node.func) == "scenario")
    return {canonical(ast.literal_eval(argument)) for call in calls for argument in call.args}


def excepted():
    files = [tomllib.loads(path.read_text()) for path in HERE.glob("exceptions/*.toml")]
    assert {reason for file in files for reason in file} <= REASONS
    return {canonical(setting) for file in files for table in file.values() for setting in table}


@pytest.mark.long
def test_every_applied_setting_has_a_scenario_or_a_reason(tmp_path):
    (tmp_path / "conf").mkdir()
    found = {setting for sample in samples() for setting in applied(sample, tmp_path / "conf/activemq.xml")}
    assert {"policyEntry prioritizedMessages", "transportConnector uri?maxFrameSize"} <= found
    covered = with_scenario() | excepted()
    # A scenario for an attribute shows that its element is read.
    covered |= {setting.split()[0] for setting in covered}
    assert not found - covered, "\n".join(sorted(found - covered))


def test_no_exception_has_a_scenario():
    assert not with_scenario() & excepted()


def test_the_samples_have_every_element_that_the_translator_names():
    sampled = {element.tag for sample in samples() for element in sample.iter()}
    missing = (literals("activemq") & schema().keys()) - sampled
    assert not missing, " ".join(sorted(missing))
