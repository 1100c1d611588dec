<!-- ReplicaMQ's own description of the messages that it accepts and sends. Namespaces, names and element order are those that
     WS-BaseNotification 1.3, WS-Addressing 1.0, WS-BaseFaults 1.2 and WS-Resource 1.2 require on the wire. -->
<wsdl:types xmlns:xs="http://www.w3.org/2001/XMLSchema" xmlns:wsa="http://www.w3.org/2005/08/addressing">
  <xs:schema targetNamespace="http://www.w3.org/2005/08/addressing" elementFormDefault="qualified">
    <xs:complexType name="Elements">
      <xs:sequence><xs:any processContents="lax" minOccurs="0" maxOccurs="unbounded"/></xs:sequence>
    </xs:complexType>
    <xs:complexType name="EndpointReferenceType">
      <xs:sequence>
        <xs:element name="Address" type="xs:anyURI"/>
        <xs:element name="ReferenceParameters" type="wsa:Elements" minOccurs="0"/>
        <xs:element name="Metadata" type="wsa:Elements" minOccurs="0"/>
        <xs:any namespace="##other" processContents="lax" minOccurs="0" maxOccurs="unbounded"/>
      </xs:sequence>
    </xs:complexType>
  </xs:schema>

  <xs:schema targetNamespace="http://docs.oasis-open.org/wsrf/bf-2" elementFormDefault="qualified">
    <xs:complexType name="BaseFaultType">
      <xs:sequence>
        <xs:element name="Timestamp" type="xs:dateTime"/>
        <xs:element name="Description" type="xs:string" minOccurs="0"/>
      </xs:sequence>
    </xs:complexType>
  </xs:schema>

  <xs:schema targetNamespace="http://docs.oasis-open.org/wsrf/r-2" elementFormDefault="qualified">
    <xs:import namespace="http://docs.oasis-open.org/wsrf/bf-2"/>
    <xs:element name="ResourceUnknownFault" type="bf:BaseFaultType"/>
  </xs:schema>

  <xs:schema targetNamespace="http://docs.oasis-open.org/wsn/b-2" elementFormDefault="qualified">
    <xs:import namespace="http://www.w3.org/2005/08/addressing"/>
    <xs:import namespace="http://docs.oasis-open.org/wsrf/bf-2"/>

    <xs:complexType name="Empty"><xs:sequence/></xs:complexType>
    <xs:simpleType name="Time"><xs:union memberTypes="xs:dateTime xs:duration"/></xs:simpleType>
    <xs:complexType name="TopicName">
      <xs:simpleContent>
        <xs:extension base="xs:string">
          <xs:attribute name="Dialect" type="xs:anyURI" default="http://docs.oasis-open.org/wsn/t-1/TopicExpression/Simple"/>
        </xs:extension>
      </xs:simpleContent>
    </xs:complexType>
    <xs:complexType name="Payload">
      <xs:sequence><xs:any processContents="lax"/></xs:sequence>
    </xs:complexType>
    <xs:complexType name="Notification">
      <xs:sequence>
        <xs:element name="SubscriptionReference" type="wsa:EndpointReferenceType" minOccurs="0"/>
        <xs:element name="Topic" type="wsnt:TopicName" minOccurs="0"/>
        <xs:element name="ProducerReference" type="wsa:EndpointReferenceType" minOccurs="0"/>
        <xs:element name="Message" type="wsnt:Payload"/>
      </xs:sequence>
    </xs:complexType>
    <xs:complexType name="Filter">
      <xs:sequence><xs:element name="TopicExpression" type="wsnt:TopicName"/></xs:sequence>
    </xs:complexType>

    <xs:element name="Notify">
      <xs:complexType>
        <xs:sequence><xs:element name="NotificationMessage" type="wsnt:Notification" maxOccurs="unbounded"/></xs:sequence>
      </xs:complexType>
    </xs:element>

    <xs:element name="Subscribe">
      <xs:complexType>
        <xs:sequence>
          <xs:element name="ConsumerReference" type="wsa:EndpointReferenceType"/>
          <xs:element name="Filter" type="wsnt:Filter"/>
          <xs:element name="InitialTerminationTime" type="wsnt:Time" minOccurs="0" nillable="true"/>
        </xs:sequence>
      </xs:complexType>
    </xs:element>
    <xs:element name="SubscribeResponse">
      <xs:complexType>
        <xs:sequence>
          <xs:element name="SubscriptionReference" type="wsa:EndpointReferenceType"/>
          <xs:element name="CurrentTime" type="xs:dateTime"/>
          <xs:element name="TerminationTime" type="xs:dateTime" nillable="true"/>
        </xs:sequence>
      </xs:complexType>
    </xs:element>
    <xs:element name="Renew">
      <xs:complexType>
        <xs:sequence><xs:element name="TerminationTime" type="wsnt:Time" nillable="true"/></xs:sequence>
      </xs:complexType>
    </xs:element>
    <xs:element name="RenewResponse">
      <xs:complexType>
        <xs:sequence>
          <xs:element name="TerminationTime" type="xs:dateTime" nillable="true"/>
          <xs:element name="CurrentTime" type="xs:dateTime"/>
        </xs:sequence>
      </xs:complexType>
    </xs:element>
    <xs:element name="Unsubscribe" type="wsnt:Empty"/>
    <xs:element name="UnsubscribeResponse" type="wsnt:Empty"/>
    <xs:element name="PauseSubscription" type="wsnt:Empty"/>
    <xs:element name="PauseSubscriptionResponse" type="wsnt:Empty"/>
    <xs:element name="ResumeSubscription" type="wsnt:Empty"/>
    <xs:element name="ResumeSubscriptionResponse" type="wsnt:Empty"/>

    <xs:element name="CreatePullPoint" type="wsnt:Empty"/>
    <xs:element name="CreatePullPointResponse">
      <xs:complexType>
        <xs:sequence><xs:element name="PullPoint" type="wsa:EndpointReferenceType"/></xs:sequence>
      </xs:complexType>
    </xs:element>
    <xs:element name="GetMessages">
      <xs:complexType>
        <xs:sequence><xs:element name="MaximumNumber" type="xs:nonNegativeInteger" minOccurs="0"/></xs:sequence>
      </xs:complexType>
    </xs:element>
    <xs:element name="GetMessagesResponse">
      <xs:complexType>
        <xs:sequence>
          <xs:element name="NotificationMessage" type="wsnt:Notification" minOccurs="0" maxOccurs="unbounded"/>
        </xs:sequence>
      </xs:complexType>
    </xs:element>
    <xs:element name="DestroyPullPoint" type="wsnt:Empty"/>
    <xs:element name="DestroyPullPointResponse" type="wsnt:Empty"/>

    <xs:complexType name="TimeFault">
      <xs:complexContent>
        <xs:extension base="bf:BaseFaultType">
          <xs:sequence><xs:element name="MinimumTime" type="xs:dateTime"/></xs:sequence>
        </xs:extension>
      </xs:complexContent>
    </xs:complexType>
    <xs:complexType name="FilterFault">
      <xs:complexContent>
        <xs:extension base="bf:BaseFaultType">
          <xs:sequence><xs:element name="UnknownFilter" type="xs:QName"/></xs:sequence>
        </xs:extension>
      </xs:complexContent>
    </xs:complexType>
    <xs:complexType name="PolicyFault">
      <xs:complexContent>
        <xs:extension base="bf:BaseFaultType">
          <xs:choice>
            <xs:element name="UnrecognizedPolicy" type="xs:QName"/>
            <xs:element name="UnsupportedPolicy" type="xs:QName"/>
          </xs:choice>
        </xs:extension>
      </xs:complexContent>
    </xs:complexType>
    <xs:element name="InvalidFilterFault" type="wsnt:FilterFault"/>
    <xs:element name="UnacceptableInitialTerminationTimeFault" type="wsnt:TimeFault"/>
    <xs:element name="UnacceptableTerminationTimeFault" type="wsnt:TimeFault"/>
    <xs:element name="UnrecognizedPolicyRequestFault" type="wsnt:PolicyFault"/>
    <xs:element name="UnsupportedPolicyRequestFault" type="wsnt:PolicyFault"/>
    <xs:element name="TopicExpressionDialectUnknownFault" type="bf:BaseFaultType"/>
    <xs:element name="InvalidTopicExpressionFault" type="bf:BaseFaultType"/>
    <xs:element name="SubscribeCreationFailedFault" type="bf:BaseFaultType"/>
    <xs:element name="UnableToDestroySubscriptionFault" type="bf:BaseFaultType"/>
    <xs:element name="PauseFailedFault" type="bf:BaseFaultType"/>
    <xs:element name="ResumeFailedFault" type="bf:BaseFaultType"/>
    <xs:element name="UnableToCreatePullPointFault" type="bf:BaseFaultType"/>
    <xs:element name="UnableToGetMessagesFault" type="bf:BaseFaultType"/>
    <xs:element name="UnableToDestroyPullPointFault" type="bf:BaseFaultType"/>
  </xs:schema>
</wsdl:types>
