apiVersion: v2
name: replicamq
description: A replicated message broker for JMS, AMQP, MQTT and STOMP clients, compatible with ActiveMQ Classic
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.27.0-0"
keywords: [activemq, amqp, jms, messaging, mqtt, stomp]
