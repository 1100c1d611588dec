<beans xmlns="http://www.springframework.org/schema/beans" xmlns:p="http://www.springframework.org/schema/p">
  <broker xmlns="http://activemq.apache.org/schema/core" brokerName="old" populateJMSXUserID="true">
    <destinationPolicy><policyMap><policyEntries>
      <policyEntry queue="orders.>" prioritizedMessages="true"/>
    </policyEntries></policyMap></destinationPolicy>
    <persistenceAdapter><kahaDB directory="${activemq.data}/kahadb"/></persistenceAdapter>
    <plugins>
      <simpleAuthenticationPlugin><users>
        <authenticationUser username="shop" password="hunter2" groups="orders"/>
        <authenticationUser username="admin" password="hunter2-admin" groups="orders"/>
      </users></simpleAuthenticationPlugin>
      <authorizationPlugin><map><authorizationMap><authorizationEntries>
        <authorizationEntry queue="orders.>" read="orders" write="orders" admin="orders"/>
        <authorizationEntry topic="ActiveMQ.Advisory.>" read="orders" write="orders" admin="orders"/>
      </authorizationEntries></authorizationMap></map></authorizationPlugin>
    </plugins>
    <transportConnectors>
      <transportConnector name="openwire" uri="tcp://0.0.0.0:61616?maximumConnections=1000"/>
      <transportConnector name="mqtt" uri="mqtt://127.0.0.1:1884"/>
    </transportConnectors>
  </broker>
  <bean class="org.eclipse.jetty.security.HashLoginService" p:config="${activemq.conf}/jetty-realm.properties"/>
  <bean id="all" class="org.eclipse.jetty.util.security.Constraint" p:roles="user,admin" p:authenticate="true"/>
  <bean class="org.eclipse.jetty.security.ConstraintMapping" p:constraint-ref="all" p:pathSpec="/"/>
  <bean class="org.apache.activemq.web.WebConsolePort" p:host="127.0.0.1" p:port="8161"/>
</beans>
