# ZooKeeper and three brokers. Start them with `make compose-up`, or set the variables of x-environment in .env and run
# `docker compose build` and `docker compose up -d` in this directory.
#
# The brokers and ZooKeeper communicate over the internal `cluster` network. The `clients` network carries the ports
# published to clients on this machine. A broker's host name resolves only on the `cluster` network, so disconnecting
# it from that network (docker network disconnect) isolates it from the other nodes.

x-logging: &logging
  driver: json-file
  options:
    max-size: 20m
    max-file: "5"

x-broker: &broker
  # Only the first broker builds it, because simultaneous builds of one tag can fail.
  image: replicamq:local
  logging: *logging
  depends_on:
    - zookeeper
  restart: unless-stopped
  read_only: true
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  stop_grace_period: 30s

x-environment: &environment
  REPLICAMQ_REPLICAS: "3"
  REPLICAMQ_ZK_ADDRESS: zookeeper:2181
  REPLICAMQ_ZK_PATH: /replicamq
  REPLICAMQ_AMQP: tcp://0.0.0.0:5672
  REPLICAMQ_MQTT: tcp://0.0.0.0:1883
  REPLICAMQ_ADMIN_LOGIN: "true"
  REPLICAMQ_BIND: tcp://0.0.0.0:61619
  REPLICAMQ_SECURITY_TOKEN: ${REPLICAMQ_SECURITY_TOKEN:?set a long random token in .env, the same for all brokers}
  # These come from .env. Clients log in as that user, unless it has REPLICAMQ_CLIENT_LOGIN=false instead.
  ACTIVEMQ_CONNECTION_USER:
  ACTIVEMQ_CONNECTION_PASSWORD:
  REPLICAMQ_CLIENT_LOGIN:
  # Set it in .env before the first start or never, because a broker with a new password locks out the others.
  REPLICAMQ_ZK_PASSWORD:

services:
  zookeeper:
    image: replicamq-zookeeper:local
    logging: *logging
    build:
      context: .
      dockerfile: Dockerfile.zookeeper
    restart: unless-stopped
    stop_grace_period: 10s
    cap_drop:
      - ALL
    security_opt:
      - no-new-privileges:true
    networks:
      - cluster
    volumes:
      - zookeeper:/var/lib/zookeeper

  broker-1:
    <<: *broker
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    environment:
      <<: *environment
      REPLICAMQ_NODE: broker-1
      REPLICAMQ_HOSTNAME: broker-1.cluster
      REPLICAMQ_ADVERTISE_AMQP: tcp://127.0.0.1:${AMQP_PORT_1:-5672}
    networks:
      cluster:
        aliases:
          - broker-1.cluster
      clients: {}
    ports:
      - "127.0.0.1:${STOMP_PORT_1:-61613}:61613"
      - "127.0.0.1:${OPENWIRE_PORT_1:-61616}:61616"
      - "127.0.0.1:${AMQP_PORT_1:-5672}:5672"
      - "127.0.0.1:${MQTT_PORT_1:-1883}:1883"
      - "127.0.0.1:${ADMIN_PORT_1:-8161}:8161"
    volumes:
      - broker-1:/var/lib/replicamq

  broker-2:
    <<: *broker
    environment:
      <<: *environment
      REPLICAMQ_NODE: broker-2
      REPLICAMQ_HOSTNAME: broker-2.cluster
      REPLICAMQ_ADVERTISE_AMQP: tcp://127.0.0.1:${AMQP_PORT_2:-5673}
    networks:
      cluster:
        aliases:
          - broker-2.cluster
      clients: {}
    ports:
      - "127.0.0.1:${STOMP_PORT_2:-61623}:61613"
      - "127.0.0.1:${OPENWIRE_PORT_2:-61626}:61616"
      - "127.0.0.1:${AMQP_PORT_2:-5673}:5672"
      - "127.0.0.1:${MQTT_PORT_2:-1884}:1883"
      - "127.0.0.1:${ADMIN_PORT_2:-8162}:8161"
    volumes:
      - broker-2:/var/lib/replicamq

  broker-3:
    <<: *broker
    environment:
      <<: *environment
      REPLICAMQ_NODE: broker-3
      REPLICAMQ_HOSTNAME: broker-3.cluster
      REPLICAMQ_ADVERTISE_AMQP: tcp://127.0.0.1:${AMQP_PORT_3:-5674}
    networks:
      cluster:
        aliases:
          - broker-3.cluster
      clients: {}
    ports:
      - "127.0.0.1:${STOMP_PORT_3:-61633}:61613"
      - "127.0.0.1:${OPENWIRE_PORT_3:-61636}:61616"
      - "127.0.0.1:${AMQP_PORT_3:-5674}:5672"
      - "127.0.0.1:${MQTT_PORT_3:-1885}:1883"
      - "127.0.0.1:${ADMIN_PORT_3:-8163}:8161"
    volumes:
      - broker-3:/var/lib/replicamq

networks:
  cluster:
    internal: true
  clients: {}

volumes:
  zookeeper: {}
  broker-1: {}
  broker-2: {}
  broker-3: {}
