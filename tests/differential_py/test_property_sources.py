"""Where placeholders and beans come from. The value becomes a user's password."""

from contextlib import suppress

import pytest

from identities import simple
from variation import scenario

CLASSIC = "org.springframework.beans.factory.config.PropertyPlaceholderConfigurer"
SOURCES = "org.springframework.context.support.PropertySourcesPlaceholderConfigurer"
CONTEXT = "http://www.springframework.org/schema/context"


def configurer(kind=CLASSIC, **properties):
    """It precedes the configurer that every installation has."""
    listed = "".join(f'<property name="{name}" value="{it}"/>' for name, it in ({"order": 5} | properties).items())
    return f'<bean class="{kind}">{listed}</bean>'


def file(broker, password):
    path = broker.conf / f"{password.strip()}.properties"
    path.write_text(f"password={password}\n")
    return f"file:{path}"


def accepted(broker):
    for password in ("one", "two"):
        with suppress(AssertionError):
            broker.stomp(username="ann", passcode=password)
            return password
    return None


def resolved(broker, beans):
    return accepted(
        broker.serve(f"<plugins>{simple(password='${password}')}</plugins>", beans=beans, persistent="false")
    )


@scenario("PropertyPlaceholderConfigurer", outcomes={"4": "two", "6": "one"})
def test_order(broker, value, expected):
    beans = configurer(location=file(broker, "one")) + configurer(locations=file(broker, "two"), order=value)
    assert resolved(broker, beans) == expected


@scenario("PropertySourcesPlaceholderConfigurer", outcomes={"false": "one", "true": "two"})
@pytest.mark.long
def test_local_override(broker, value, expected):
    beans = configurer(SOURCES, location=file(broker, "one"), properties="password=two", localOverride=value)
    assert resolved(broker, beans) == expected


@scenario("PropertyPlaceholderConfigurer trimValues", outcomes={"true": "one", "false": None})
@pytest.mark.long
def test_trim_values(broker, value, expected):
    assert resolved(broker, configurer(location=file(broker, "one "), trimValues=value)) == expected


@scenario("PropertyPlaceholderConfigurer systemPropertiesMode", outcomes={"1": "one", "2": "two"})
@pytest.mark.long
def test_the_environment_can_override_files(broker, monkeypatch, value, expected):
    monkeypatch.setenv("password", "two")
    broker.properties["source"] = file(broker, "one")
    assert resolved(broker, configurer(location="${source}", systemPropertiesMode=value)) == expected


@scenario("property-placeholder", outcomes={"one two": "two", "two one": "one"})
@pytest.mark.long
def test_the_last_file_wins(broker, value, expected):
    locations = ",".join(file(broker, password) for password in value.split())
    schema = f'xmlns:context="{CONTEXT}" xsi:schemaLocation="{CONTEXT} {CONTEXT}/spring-context.xsd"'
    assert resolved(broker, f'<context:property-placeholder {schema} order="1" location="{locations}"/>') == expected


@scenario("import", outcomes={"one.xml": "one", "two.xml": "two"})
def test_import(broker, value, expected):
    beans = "http://www.springframework.org/schema/beans"
    schema = (
        f'xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:schemaLocation="{beans} {beans}/spring-beans.xsd"'
    )
    for name in ("one", "two"):
        text = f'<beans xmlns="{beans}" {schema}>{configurer(location=file(broker, name))}</beans>'
        (broker.conf / f"{name}.xml").write_text(text)
    assert resolved(broker, f'<import resource="{value}"/>') == expected
