# A master and a standby on MariaDB. Start them with `make compose-up STORE=mysql`, or set the variables of
# x-environment in .env and run `docker compose build` and `docker compose up -d` in this directory.
#
# The brokers and the database communicate over the internal `cluster` network. The `clients` network carries the ports
# published to clients on this machine. To use an existing server, change REPLICAMQ_SQL_URL, remove the `database` service
# and remove `depends_on`.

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
    - database
  restart: unless-stopped
  read_only: true
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  stop_grace_period: 30s

x-environment: &environment
  REPLICAMQ_STORE: sql
  # This database has no TLS, and only the internal network reaches it. Remove the option for any other server.
  REPLICAMQ_SQL_URL: mysql://database:3306/activemq?sslmode=disable
  REPLICAMQ_SQL_USER: activemq
  REPLICAMQ_SQL_PASSWORD: ${DATABASE_PASSWORD:?set a long random password in .env}
  REPLICAMQ_AMQP: tcp://0.0.0.0:5672
  REPLICAMQ_MQTT: tcp://0.0.0.0:1883
  REPLICAMQ_ADMIN_LOGIN: "true"
  REPLICAMQ_SECURITY_TOKEN: ${REPLICAMQ_SECURITY_TOKEN:?set a long random token in .env, the same for all brokers}
  # These come from .env. Clients log in as that user, unless it has REPLICAMQ_CLIENT_LOGIN=false instead.
  ACTIVEMQ_CONNECTION_USER:
  ACTIVEMQ_CONNECTION_PASSWORD:
  REPLICAMQ_CLIENT_LOGIN:

services:
  database:
    image: replicamq-mysql:local
    logging: *logging
    build: .
    environment:
      DATABASE_PASSWORD: ${DATABASE_PASSWORD:?set a long random password in .env}
    restart: unless-stopped
    stop_grace_period: 30s
    cap_drop:
      - ALL
    security_opt:
      - no-new-privileges:true
    networks:
      - cluster
    volumes:
      - database:/var/lib/database

  broker-1:
    <<: *broker
    build:
      context: ../../..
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

networks:
  cluster:
    internal: true
  clients: {}

volumes:
  database: {}
