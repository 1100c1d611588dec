<!-- Input of applied_settings.py. Each <beans> is one file, which is converted but never served. A URI that ends in ? gets options. -->
<samples>
  <beans><broker/></beans>
  <beans><broker schedulePeriodForDestinationPurge="1000">
    <destinationPolicy><policyMap>
      <defaultEntry><policyEntry/></defaultEntry>
      <policyEntries>
        <policyEntry queue="d0"><deadLetterStrategy><individualDeadLetterStrategy/></deadLetterStrategy></policyEntry>
        <policyEntry queue="d1"><deadLetterStrategy><sharedDeadLetterStrategy/></deadLetterStrategy></policyEntry>
        <policyEntry queue="d2"><deadLetterStrategy><discarding/></deadLetterStrategy></policyEntry>
        <policyEntry topic="d3"><deadLetterStrategy><individualDeadLetterStrategy/></deadLetterStrategy></policyEntry>
        <policyEntry queue="d4"><slowConsumerStrategy><abortSlowConsumerStrategy/></slowConsumerStrategy></policyEntry>
        <policyEntry queue="d5"><slowConsumerStrategy><abortSlowAckConsumerStrategy/></slowConsumerStrategy></policyEntry>
        <policyEntry queue="d6"><pendingQueuePolicy><vmQueueCursor/></pendingQueuePolicy></policyEntry>
        <policyEntry queue="d7"><pendingQueuePolicy><fileQueueCursor/></pendingQueuePolicy></policyEntry>
        <policyEntry queue="d8"><pendingQueuePolicy><storeCursor/></pendingQueuePolicy></policyEntry>
        <policyEntry queue="d9"><networkBridgeFilterFactory><conditionalNetworkBridgeFilterFactory/></networkBridgeFilterFactory></policyEntry>
        <policyEntry queue="d10"><messageGroupMapFactory><simpleMessageGroupMapFactory/></messageGroupMapFactory></policyEntry>
        <policyEntry queue="d11"><messageGroupMapFactory><cachedMessageGroupMapFactory/></messageGroupMapFactory></policyEntry>
        <policyEntry queue="d12"><messageGroupMapFactory><messageGroupHashBucketFactory/></messageGroupMapFactory></policyEntry>
        <policyEntry topic="d13"><pendingSubscriberPolicy><vmCursor/></pendingSubscriberPolicy></policyEntry>
        <policyEntry topic="d14"><pendingSubscriberPolicy><fileCursor/></pendingSubscriberPolicy></policyEntry>
        <policyEntry topic="d15"><pendingDurableSubscriberPolicy><vmDurableCursor/></pendingDurableSubscriberPolicy></policyEntry>
        <policyEntry topic="d16"><pendingDurableSubscriberPolicy><fileDurableSubscriberCursor/></pendingDurableSubscriberPolicy></policyEntry>
        <policyEntry topic="d17"><pendingDurableSubscriberPolicy><storeDurableSubscriberCursor/></pendingDurableSubscriberPolicy></policyEntry>
        <policyEntry topic="d18"><pendingMessageLimitStrategy><constantPendingMessageLimitStrategy/></pendingMessageLimitStrategy></policyEntry>
        <policyEntry topic="d19"><pendingMessageLimitStrategy><prefetchRatePendingMessageLimitStrategy/></pendingMessageLimitStrategy></policyEntry>
        <policyEntry topic="d20"><messageEvictionStrategy><oldestMessageEvictionStrategy/></messageEvictionStrategy></policyEntry>
        <policyEntry topic="d21"><messageEvictionStrategy><oldestMessageWithLowestPriorityEvictionStrategy/></messageEvictionStrategy></policyEntry>
        <policyEntry topic="d22"><messageEvictionStrategy><uniquePropertyMessageEvictionStrategy/></messageEvictionStrategy></policyEntry>
        <policyEntry topic="d23"><subscriptionRecoveryPolicy><noSubscriptionRecoveryPolicy/></subscriptionRecoveryPolicy></policyEntry>
        <policyEntry topic="d24"><subscriptionRecoveryPolicy><lastImageSubscriptionRecoveryPolicy/></subscriptionRecoveryPolicy></policyEntry>
        <policyEntry topic="d25"><subscriptionRecoveryPolicy><fixedCountSubscriptionRecoveryPolicy/></subscriptionRecoveryPolicy></policyEntry>
        <policyEntry topic="d26"><subscriptionRecoveryPolicy><fixedSizedSubscriptionRecoveryPolicy/></subscriptionRecoveryPolicy></policyEntry>
        <policyEntry topic="d27"><subscriptionRecoveryPolicy><timedSubscriptionRecoveryPolicy/></subscriptionRecoveryPolicy></policyEntry>
        <policyEntry topic="d28"><subscriptionRecoveryPolicy><retainedMessageSubscriptionRecoveryPolicy/></subscriptionRecoveryPolicy></policyEntry>
        <policyEntry topic="d29"><subscriptionRecoveryPolicy><queryBasedSubscriptionRecoveryPolicy/></subscriptionRecoveryPolicy></policyEntry>
        <policyEntry topic="d30"><dispatchPolicy><simpleDispatchPolicy/></dispatchPolicy></policyEntry>
        <policyEntry topic="d31"><dispatchPolicy><roundRobinDispatchPolicy/></dispatchPolicy></policyEntry>
        <policyEntry topic="d32"><dispatchPolicy><strictOrderDispatchPolicy/></dispatchPolicy></policyEntry>
        <policyEntry topic="d33"><dispatchPolicy><priorityDispatchPolicy/></dispatchPolicy></policyEntry>
        <policyEntry topic="d34"><dispatchPolicy><priorityNetworkDispatchPolicy/></dispatchPolicy></policyEntry>
        <policyEntry topic="d35"><dispatchPolicy><clientIdFilterDispatchPolicy/></dispatchPolicy></policyEntry>
        <policyEntry tempQueue="true"/>
        <policyEntry tempTopic="true"/>
      </policyEntries>
    </policyMap></destinationPolicy>
  </broker></beans>
  <beans><broker>
    <transportConnectors>
      <transportConnector uri="tcp://127.0.0.1:7001?"/>
      <transportConnector uri="ssl://127.0.0.1:7002?"/>
      <transportConnector uri="auto://127.0.0.1:7003?"/>
      <transportConnector uri="stomp://127.0.0.1:7004?"/>
      <transportConnector uri="mqtt://127.0.0.1:7005?"/>
      <transportConnector uri="amqp://127.0.0.1:7006?"/>
      <transportConnector uri="ws://127.0.0.1:7007?"/>
      <transportConnector uri="http://127.0.0.1:7008?"/>
      <transportConnector uri="udp://127.0.0.1:7009?"/>
      <transportConnector uri="tcp://127.0.0.1:7000"><publishedAddressPolicy><publishedAddressPolicy/></publishedAddressPolicy></transportConnector>
    </transportConnectors>
    <sslContext><sslContext/></sslContext>
  </broker></beans>
  <beans><broker>
    <networkConnectors><networkConnector uri="static:(tcp://127.0.0.1:7001)?">
      <dynamicallyIncludedDestinations><queue physicalName="q"/><topic physicalName="t"/></dynamicallyIncludedDestinations>
      <staticallyIncludedDestinations><queue physicalName="q"/><topic physicalName="t"/></staticallyIncludedDestinations>
      <excludedDestinations><tempQueue physicalName=">"/><tempTopic physicalName=">"/><queue physicalName="q"/><topic physicalName="t"/></excludedDestinations>
    </networkConnector></networkConnectors>
  </broker></beans>
  <beans><broker>
    <systemUsage><systemUsage>
      <memoryUsage><memoryUsage/></memoryUsage>
      <storeUsage><storeUsage/></storeUsage>
      <tempUsage><tempUsage/></tempUsage>
      <jobSchedulerUsage><jobSchedulerUsage/></jobSchedulerUsage>
    </systemUsage></systemUsage>
    <destinations><queue physicalName="q"/><topic physicalName="t"/></destinations>
    <managementContext><managementContext/></managementContext>
  </broker></beans>
  <beans><broker>
    <destinationInterceptors>
      <mirroredQueue/>
      <virtualDestinationInterceptor><virtualDestinations>
        <virtualTopic name="V.>" prefix="C.*."/>
        <compositeQueue name="c"><forwardTo><queue physicalName="q"/><topic physicalName="t"/><filteredDestination queue="f" selector="a = 1"/></forwardTo></compositeQueue>
        <compositeTopic name="c"><forwardTo><queue physicalName="q"/><topic physicalName="t"/><filteredDestination topic="f" selector="a = 1"/></forwardTo></compositeTopic>
      </virtualDestinations></virtualDestinationInterceptor>
    </destinationInterceptors>
  </broker></beans>
  <beans><broker>
    <plugins>
      <timeStampingBrokerPlugin/>
      <forcePersistencyModeBrokerPlugin/>
      <discardingDLQBrokerPlugin/>
      <statisticsBrokerPlugin/>
      <runtimeConfigurationPlugin/>
      <virtualSelectorCacheBrokerPlugin/>
      <loggingBrokerPlugin/>
      <connectionDotFilePlugin/>
      <destinationDotFilePlugin/>
      <multicastTraceBrokerPlugin/>
      <traceBrokerPathPlugin/>
      <udpTraceBrokerPlugin/>
      <destinationsPlugin/>
      <redeliveryPlugin><redeliveryPolicyMap><redeliveryPolicyMap>
        <defaultEntry><redeliveryPolicy/></defaultEntry>
        <redeliveryPolicyEntries><redeliveryPolicy queue="q"/><redeliveryPolicy topic="t"/></redeliveryPolicyEntries>
      </redeliveryPolicyMap></redeliveryPolicyMap></redeliveryPlugin>
    </plugins>
  </broker></beans>
  <beans><broker>
    <plugins>
      <simpleAuthenticationPlugin><users><authenticationUser username="u" password="p"/></users></simpleAuthenticationPlugin>
      <authorizationPlugin><map><authorizationMap>
        <authorizationEntries><authorizationEntry queue="q"/><authorizationEntry topic="t"/></authorizationEntries>
        <tempDestinationAuthorizationEntry><tempDestinationAuthorizationEntry/></tempDestinationAuthorizationEntry>
      </authorizationMap></map></authorizationPlugin>
    </plugins>
  </broker></beans>
  <beans><broker><plugins><jaasAuthenticationPlugin/></plugins></broker></beans>
  <beans><broker><plugins><jaasCertificateAuthenticationPlugin/></plugins></broker></beans>
  <beans><broker><plugins><jaasDualAuthenticationPlugin/></plugins></broker></beans>
  <beans><broker><persistenceAdapter><kahaDB/></persistenceAdapter></broker></beans>
  <beans><broker><persistenceAdapter><kahaDB><locker><shared-file-locker/></locker></kahaDB></persistenceAdapter></broker></beans>
  <beans><broker><persistenceAdapter><mKahaDB><filteredPersistenceAdapters><filteredKahaDB/></filteredPersistenceAdapters></mKahaDB></persistenceAdapter></broker></beans>
  <beans><broker><persistenceAdapter><memoryPersistenceAdapter/></persistenceAdapter></broker></beans>
  <beans><broker><persistenceAdapter><levelDB directory="d"/></persistenceAdapter></broker></beans>
  <beans><broker>
    <persistenceAdapter>
      <replicatedLevelDB directory="d" replicas="3" bind="tcp://127.0.0.1:7001" hostname="127.0.0.1" sync="quorum_disk" weight="2"
        zkAddress="127.0.0.1:7002" zkPath="/p" zkPassword="p" zkSessionTimeout="5s" securityToken="t"/>
    </persistenceAdapter>
  </broker></beans>
  <beans><bean id="d" class="org.apache.commons.dbcp2.BasicDataSource">
    <property name="url" value="jdbc:postgresql://127.0.0.1/d"/><property name="username" value="u"/><property name="password" value="p"/>
  </bean><broker>
    <persistenceAdapter><jdbcPersistenceAdapter dataSource="#d">
      <locker><lease-database-locker/></locker><statements><statements/></statements>
    </jdbcPersistenceAdapter></persistenceAdapter>
  </broker></beans>
  <beans><bean id="d" class="org.apache.commons.dbcp2.BasicDataSource">
    <property name="url" value="jdbc:postgresql://127.0.0.1/d"/><property name="username" value="u"/><property name="password" value="p"/>
  </bean><broker>
    <persistenceAdapter><jdbcPersistenceAdapter dataSource="#d">
      <locker><database-locker/></locker><statements><statements/></statements>
    </jdbcPersistenceAdapter></persistenceAdapter>
  </broker></beans>
  <beans><bean id="d" class="org.apache.commons.dbcp2.BasicDataSource">
    <property name="url" value="jdbc:postgresql://127.0.0.1/d"/><property name="username" value="u"/><property name="password" value="p"/>
  </bean><broker>
    <persistenceFactory><journalPersistenceAdapterFactory dataSource="#d"/></persistenceFactory>
  </broker></beans>
  <beans><bean id="d" class="org.apache.commons.dbcp2.BasicDataSource">
    <property name="url" value="jdbc:postgresql://127.0.0.1/d"/><property name="username" value="u"/><property name="password" value="p"/>
  </bean><broker>
    <persistenceAdapter><journaledJDBC dataSource="#d"/></persistenceAdapter>
  </broker></beans>
  <beans><bean id="d" class="org.apache.commons.dbcp2.BasicDataSource">
    <property name="url" value="jdbc:postgresql://127.0.0.1/d"/><property name="username" value="u"/><property name="password" value="p"/>
  </bean><broker>
    <persistenceAdapter><journalPersistenceAdapter>
      <persistenceAdapter><jdbcPersistenceAdapter dataSource="#d"/></persistenceAdapter>
    </journalPersistenceAdapter></persistenceAdapter>
  </broker></beans>
</samples>
