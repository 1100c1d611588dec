"""Placeholders with other delimiters than `${…}`."""

from support.activemq.xml_file import policies
from variation import scenario


@scenario("PropertyPlaceholderConfigurer placeholderPrefix", outcomes={"$a{": b"high", "$b{": b"low"})
def test_placeholder_prefix(broker, value, expected):
    def configurer(prefix):
        queue = "q" if prefix == value else "other"
        return f"""<bean class="org.springframework.beans.factory.config.PropertyPlaceholderConfigurer">
          <property name="placeholderPrefix" value="{prefix}"/>
          <property name="properties"><props><prop key="queue">{queue}</prop></props></property></bean>"""

    entry = '<policyEntry queue="$a{queue}" prioritizedMessages="true"/>'
    client = broker.serve(policies(entry), beans=configurer("$a{") + configurer("$b{")).stomp()
    client.send("/queue/q", "low", priority=1)
    client.send("/queue/q", "high", priority=9)
    client.subscribe("/queue/q")
    assert client.bodies(2)[0] == expected
