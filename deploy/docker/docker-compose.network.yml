# ZooKeeper and two groups of three brokers, east and west, joined by a duplex bridge. Start them with `make compose-network-up`.
#
# The groups share ZooKeeper under different paths. West dials east, as network-west.toml says; east needs no configuration for that.

x-logging: &logging
  driver: json-file
  options:
    max-size: 20m
    max-file: "5"

x-broker: &broker
  # Only the first broker builds it, because simultaneous builds of one tag can fail.
  image: replicamq:local
  logging: *logging
  depends_on: [zookeeper]
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 30s
  networks: [cluster, clients]

x-environment: &environment
  REPLICAMQ_REPLICAS: "3"
  REPLICAMQ_ZK_ADDRESS: zookeeper:2181
  REPLICAMQ_ADMIN_LOGIN: "true"
  REPLICAMQ_BIND: tcp://0.0.0.0:61619
  REPLICAMQ_SECURITY_TOKEN: ${REPLICAMQ_SECURITY_TOKEN:?set a long random token in .env}
  # The bridge has no password, and the client ports are published on loopback only.
  REPLICAMQ_CLIENT_LOGIN: "false"
  # Set it in .env before the first start or never, because a broker with a new password locks out the others.
  REPLICAMQ_ZK_PASSWORD:

# A group is named after its path.
x-east: &east
  <<: *environment
  REPLICAMQ_ZK_PATH: /east

x-west: &west
  <<: *environment
  REPLICAMQ_ZK_PATH: /west
  REPLICAMQ_CONFIG: /etc/replicamq.toml

services:
  zookeeper:
    image: replicamq-zookeeper:local
    logging: *logging
    build:
      context: .
      dockerfile: Dockerfile.zookeeper
    restart: unless-stopped
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    networks: [cluster]
    volumes: ["zookeeper:/var/lib/zookeeper"]

  east-1:
    <<: *broker
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    environment: {<<: *east, REPLICAMQ_NODE: east-1, REPLICAMQ_HOSTNAME: east-1}
    ports:
      - "127.0.0.1:${EAST_STOMP_PORT_1:-62613}:61613"
      - "127.0.0.1:${EAST_OPENWIRE_PORT_1:-62616}:61616"
      - "127.0.0.1:${EAST_ADMIN_PORT_1:-8261}:8161"
    volumes: ["east-1:/var/lib/replicamq"]

  east-2:
    <<: *broker
    environment: {<<: *east, REPLICAMQ_NODE: east-2, REPLICAMQ_HOSTNAME: east-2}
    ports:
      - "127.0.0.1:${EAST_STOMP_PORT_2:-62623}:61613"
      - "127.0.0.1:${EAST_OPENWIRE_PORT_2:-62626}:61616"
      - "127.0.0.1:${EAST_ADMIN_PORT_2:-8262}:8161"
    volumes: ["east-2:/var/lib/replicamq"]

  east-3:
    <<: *broker
    environment: {<<: *east, REPLICAMQ_NODE: east-3, REPLICAMQ_HOSTNAME: east-3}
    ports:
      - "127.0.0.1:${EAST_STOMP_PORT_3:-62633}:61613"
      - "127.0.0.1:${EAST_OPENWIRE_PORT_3:-62636}:61616"
      - "127.0.0.1:${EAST_ADMIN_PORT_3:-8263}:8161"
    volumes: ["east-3:/var/lib/replicamq"]

  west-1:
    <<: *broker
    environment: {<<: *west, REPLICAMQ_NODE: west-1, REPLICAMQ_HOSTNAME: west-1}
    ports:
      - "127.0.0.1:${WEST_STOMP_PORT_1:-63613}:61613"
      - "127.0.0.1:${WEST_OPENWIRE_PORT_1:-63616}:61616"
      - "127.0.0.1:${WEST_ADMIN_PORT_1:-8361}:8161"
    volumes: ["west-1:/var/lib/replicamq", "./network-west.toml:/etc/replicamq.toml:ro"]

  west-2:
    <<: *broker
    environment: {<<: *west, REPLICAMQ_NODE: west-2, REPLICAMQ_HOSTNAME: west-2}
    ports:
      - "127.0.0.1:${WEST_STOMP_PORT_2:-63623}:61613"
      - "127.0.0.1:${WEST_OPENWIRE_PORT_2:-63626}:61616"
      - "127.0.0.1:${WEST_ADMIN_PORT_2:-8362}:8161"
    volumes: ["west-2:/var/lib/replicamq", "./network-west.toml:/etc/replicamq.toml:ro"]

  west-3:
    <<: *broker
    environment: {<<: *west, REPLICAMQ_NODE: west-3, REPLICAMQ_HOSTNAME: west-3}
    ports:
      - "127.0.0.1:${WEST_STOMP_PORT_3:-63633}:61613"
      - "127.0.0.1:${WEST_OPENWIRE_PORT_3:-63636}:61616"
      - "127.0.0.1:${WEST_ADMIN_PORT_3:-8363}:8161"
    volumes: ["west-3:/var/lib/replicamq", "./network-west.toml:/etc/replicamq.toml:ro"]

networks:
  cluster:
    internal: true
  clients: {}

volumes:
  zookeeper: {}
  east-1: {}
  east-2: {}
  east-3: {}
  west-1: {}
  west-2: {}
  west-3: {}
