<!-- ActiveMQ as the tests here need it. What stands in braces is put in by tests/support/activemq/broker.py. -->
<beans xmlns="http://www.springframework.org/schema/beans"
  xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
  xsi:schemaLocation="http://www.springframework.org/schema/beans http://www.springframework.org/schema/beans/spring-beans-2.0.xsd
  http://activemq.apache.org/schema/core http://activemq.apache.org/schema/core/activemq-core.xsd">
  <broker xmlns="http://activemq.apache.org/schema/core" brokerName="localhost" useJmx="false" schedulerSupport="true"
      dataDirectory="{folder}/data">
    <destinationPolicy>
      <policyMap>
        <policyEntries>
          <policyEntry queue=">" advisoryForDelivery="true" advisoryForConsumed="true">
            <deadLetterStrategy><individualDeadLetterStrategy queuePrefix="DLQ."/></deadLetterStrategy>
          </policyEntry>
          <policyEntry queue="drill.>" persistJMSRedelivered="true"/>
          <policyEntry queue="urgent-first.>" prioritizedMessages="true"/>
          <policyEntry queue="small.>" memoryLimit="100kb" advisoryWhenFull="true">
            <pendingQueuePolicy><vmQueueCursor/></pendingQueuePolicy>
          </policyEntry>
          <policyEntry topic=">" advisoryForSlowConsumers="true" advisoryForDiscardingMessages="true">
            <pendingMessageLimitStrategy><constantPendingMessageLimitStrategy limit="1000"/></pendingMessageLimitStrategy>
          </policyEntry>
          <policyEntry topic="unlimited.>"/>
          <policyEntry topic="last-image.>">
            <subscriptionRecoveryPolicy><lastImageSubscriptionRecoveryPolicy/></subscriptionRecoveryPolicy>
          </policyEntry>
        </policyEntries>
      </policyMap>
    </destinationPolicy>
    <plugins>
      <simpleAuthenticationPlugin anonymousAccessAllowed="true">
        <users><authenticationUser username="shop" password="secret" groups="users"/></users>
      </simpleAuthenticationPlugin>
      <statisticsBrokerPlugin/>
    </plugins>
    <systemUsage><systemUsage sendFailIfNoSpaceAfterTimeout="3000"/></systemUsage>
    <persistenceAdapter><kahaDB directory="{folder}/data/kahadb"/></persistenceAdapter>
    <sslContext>
      <sslContext keyStore="{folder}/broker.p12" keyStorePassword="secret" trustStore="{folder}/ca.p12" trustStorePassword="secret"/>
    </sslContext>
    <transportConnectors>
      <transportConnector name="openwire" uri="tcp://127.0.0.1:{openwire}?wireFormat.maxFrameSize=134217728"/>
      <transportConnector name="ssl" uri="ssl://127.0.0.1:{ssl}?needClientAuth=true"/>
      <transportConnector name="stomp" uri="stomp://127.0.0.1:{stomp}"/>
    </transportConnectors>
  </broker>
</beans>
