"""Builds an activemq.xml that both ReplicaMQ and ActiveMQ accept."""

BEANS = "http://www.springframework.org/schema/beans"
CORE = "http://activemq.apache.org/schema/core"


def activemq_xml(content: str, connectors: str, beans: str = "", **attributes: str) -> str:
    """`attributes` go to <broker>."""
    defaults = {"brokerName": "b", "useJmx": "false", "dataDirectory": "${activemq.data}"}
    listed = " ".join(f'{name}="{value}"' for name, value in (defaults | attributes).items())
    return f"""<beans xmlns="{BEANS}" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
  xsi:schemaLocation="{BEANS} {BEANS}/spring-beans.xsd
  {CORE} {CORE}/activemq-core.xsd">
  <bean class="org.springframework.beans.factory.config.PropertyPlaceholderConfigurer"/>
  <broker xmlns="{CORE}" {listed}>
    {content}
    <transportConnectors>{connectors}</transportConnectors>
  </broker>
  {beans}
</beans>"""


def policies(*entries: str) -> str:
    listed = f"<policyEntries>{''.join(entries)}</policyEntries>"
    return f"<destinationPolicy><policyMap>{listed}</policyMap></destinationPolicy>"
