<!-- Runs on ActiveMQ and on ReplicaMQ. The test fills in the names in braces. -->
<beans xmlns="http://www.springframework.org/schema/beans"
  xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
  xsi:schemaLocation="http://www.springframework.org/schema/beans http://www.springframework.org/schema/beans/spring-beans-2.0.xsd
  http://activemq.apache.org/schema/core http://activemq.apache.org/schema/core/activemq-core.xsd">
  <broker xmlns="http://activemq.apache.org/schema/core" brokerName="routing" useJmx="false" schedulerSupport="true"
      dataDirectory="{folder}/data">
    <destinationInterceptors>
      <virtualDestinationInterceptor>
        <virtualDestinations>
          <compositeQueue name="orders">
            <forwardTo>
              <filteredDestination selector="amount &gt; 100" queue="orders.large"/>
              <filteredDestination selector="amount &lt; 10" queue="orders.small"/>
            </forwardTo>
          </compositeQueue>
          <compositeQueue name="returns" sendWhenNotMatched="true">
            <forwardTo><filteredDestination selector="amount &gt; 100" queue="returns.large"/></forwardTo>
          </compositeQueue>
          <compositeQueue name="invoices.*" forwardOnly="false">
            <forwardTo><topic physicalName="ledger"/></forwardTo>
          </compositeQueue>
          <compositeTopic name="ledger">
            <forwardTo><queue physicalName="ledger.a"/><queue physicalName="ledger.b"/></forwardTo>
          </compositeTopic>
          <virtualTopic name="events.>" prefix="app.*." postfix=".in"/>
          <virtualTopic name="alerts" prefix="pager.*." selectorAware="true"/>
        </virtualDestinations>
      </virtualDestinationInterceptor>
      <mirroredQueue prefix="tap." postfix=".copy"/>
    </destinationInterceptors>
    <destinations>
      <queue physicalName="app.early.events.start.in"/>
    </destinations>
    <persistenceAdapter><kahaDB directory="{folder}/data/kahadb"/></persistenceAdapter>
    <plugins>
      <forcePersistencyModeBrokerPlugin persistenceFlag="true"/>
      <timeStampingBrokerPlugin zeroExpirationOverride="3600000" ttlCeiling="7200000"/>
      <redeliveryPlugin fallbackToDeadLetter="false">
        <redeliveryPolicyMap>
          <redeliveryPolicyMap>
            <redeliveryPolicyEntries>
              <redeliveryPolicy queue="work.retried" maximumRedeliveries="2" initialRedeliveryDelay="1000" redeliveryDelay="1100"/>
              <redeliveryPolicy queue="work.>" maximumRedeliveries="0"/>
            </redeliveryPolicyEntries>
          </redeliveryPolicyMap>
        </redeliveryPolicyMap>
      </redeliveryPlugin>
    </plugins>
    <transportConnectors>
      <transportConnector name="openwire" uri="tcp://127.0.0.1:{openwire}"/>
    </transportConnectors>
  </broker>
</beans>
