##@ Benchmarks

# Every target of this file that compiles the workspace is listed here, or depends on one that does.
bench-core bench-codec bench-embedded: claim-build-directory

bench instructions figures-failover figures-history figures-mass-events figures-neighbours figures-ordered-groups: BIN = $(RELEASE_BIN)
bench: DEPS = $(or $(filter shared postgres mariadb,$(patsubst journal,postgres,$(LOCAL_STORE))),demo)
figures-stores figures-kubernetes figures-failover figures-history figures-mass-events figures-neighbours figures-ordered-groups figures-budget: DEPS = tests
benchmarks figures-protocols: DEPS = figures
instructions: DEPS = instructions

.PHONY: bench
bench: deps build ## measure throughput and latency against the local cluster (BENCH="--producers 8 …")
	@$(LOCAL_CLUSTER) $(STORE_FLAG) start $(CLUSTER)
	. $(CLUSTER)/cluster.env
	$(REPLICAMQ_BIN) bench --broker "$$BROKER_URI" $(BENCH)
	echo "The cluster is still running: 'make clean' stops and removes it"

.PHONY: bench-core
bench-core: ## measure the core's cost per message, queue and consumer (BENCH="selector memory": only matching tables)
	cargo bench --locked --package replicamq-core --bench cost -- $(BENCH)

.PHONY: bench-codec
bench-codec: ## measure OpenWire encoding and decoding
	cargo bench --locked --package replicamq-protocols --bench openwire

.PHONY: bench-embedded
bench-embedded: ## measure the startup time and the in-process throughput of an embedded memory broker
	cargo bench --locked --package replicamq --no-default-features --bench embedded

.PHONY: instructions
instructions: deps build ## count instructions per message for each protocol, and fail on a regression (BENCH="--only mqtt --record")
	@$(PYTHON) tests/benchmarks/instructions $(BENCH)

.PHONY: benchmarks
benchmarks: deps dist ## compare with ActiveMQ, Artemis, Kafka, RabbitMQ and NATS, and write docs/benchmarks.md (up to two hours; BENCH="--nats-server FILE --only nats")
	@case $(if $(filter off,$(PGO)),off,$$(deploy/dist status)) in
	    current) pgo="with PGO" ;;
	    stale) pgo="with a stale PGO profile" ;;
	    *) pgo="without PGO" ;;
	esac
	REPLICAMQ_BIN=$(DIST_BIN) $(PYTHON) tests/benchmarks/run --build "dist build $$pgo" $(BENCH)

.PHONY: figures
figures: deps dist ## measure failover, memory, catch-up and queue depth
	@REPLICAMQ_BIN=$(DIST_BIN) $(PYTHON) tests/benchmarks/figures $(CLUSTER)-figures

.PHONY: figures-network
figures-network: deps dist ## measure networks of brokers (needs the package activemq)
	@REPLICAMQ_BIN=$(DIST_BIN) $(PYTHON) tests/benchmarks/network

.PHONY: figures-stores
figures-stores: deps dist ## measure the shared-directory and SQL stores, against ActiveMQ's JDBC store
	@REPLICAMQ_BIN=$(DIST_BIN) $(PYTHON) tests/benchmarks/stores

.PHONY: figures-kubernetes
figures-kubernetes: deps dist ## measure the failover times of the Helm chart (needs root)
	@deploy/deps kubernetes
	REPLICAMQ_BIN=$(DIST_BIN) $(PYTHON) tests/benchmarks/kubernetes

.PHONY: figures-failover
figures-failover: deps build ## the recovery times of 2,000 clients, and a Spring application's handovers beside ActiveMQ's (needs root)
	@$(PYTHON) tests/benchmarks/recovery
	$(PYTHON) tests/benchmarks/handovers

.PHONY: figures-mass-events
figures-mass-events: deps build ## the cost of up to a million redeliveries, due jobs or expiries at once (BENCH="--postgres --only schedule")
	@$(PYTHON) tests/benchmarks/mass_events $(BENCH)

.PHONY: figures-neighbours
figures-neighbours: deps build ## a quiet application's latency beside bad neighbours, also on ActiveMQ 6 and RabbitMQ (BENCH="--brokers replicamq")
	@deploy/deps figures
	$(PYTHON) tests/benchmarks/neighbours/run $(BENCH)

.PHONY: figures-ordered-groups
figures-ordered-groups: deps build ## the rate of ordered groups, and the delay behind a blocked group (BENCH="--rounds 1")
	@$(PYTHON) tests/benchmarks/ordered_groups $(BENCH)

.PHONY: figures-history
figures-history: deps build ## the cost of history and tracing, and the time of a look-up (BENCH="--entries 100000")
	@$(PYTHON) tests/benchmarks/history $(BENCH)

.PHONY: figures-protocols
figures-protocols: deps dist ## measure AMQP and MQTT against RabbitMQ, Mosquitto and ActiveMQ (five minutes)
	@REPLICAMQ_BIN=$(DIST_BIN) $(PYTHON) tests/benchmarks/protocols

.PHONY: figures-budget
figures-budget: deps dist ## peak memory during forty large transfers on each port, and the CPU time of refusals (BENCH="stomp": only matching cases)
	@REPLICAMQ_BIN=$(DIST_BIN) $(PYTHON) tests/benchmarks/budget/run $(BENCH)

.PHONY: figures-moving
figures-moving: deps dist ## the time and memory of migrate, export, import, backup and restore (needs the package activemq)
	@REPLICAMQ_BIN=$(DIST_BIN) $(PYTHON) tests/benchmarks/moving
