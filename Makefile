# `make` lists the targets; docs/building.md explains the profiles and where RocksDB comes from.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.ONESHELL:
MAKEFLAGS += --no-print-directory

CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/replicamq
export CARGO_TARGET_DIR ?= $(CACHE)/target
DEV_BIN := $(CARGO_TARGET_DIR)/debug/replicamq
DEMO_BIN := $(CARGO_TARGET_DIR)/demo/replicamq
# The demo and the local cluster use the tests' binary once that exists, so that only one has to be kept up to date.
DEMO_BUILD := $(if $(wildcard $(DEV_BIN)),build-dev,build-demo)
RELEASE_BIN := $(CARGO_TARGET_DIR)/release/replicamq
# Targets that build a binary set BIN to it. The others use one that exists.
BIN = $(firstword $(wildcard $(RELEASE_BIN) $(DEV_BIN) $(DEMO_BIN)) $(RELEASE_BIN))
export REPLICAMQ_BIN ?= $(BIN)
DIST_BIN := $(CARGO_TARGET_DIR)/dist/replicamq
export PYTHONDONTWRITEBYTECODE := 1
# Property tests draw the same cases in every run. `make test-long` passes a new seed.
export PROPTEST_RNG_SEED ?= 1
export PATH := $(CACHE)/tools/bin:$(PATH)
CARGO := deploy/with-rocksdb cargo
PYTHON := $(CACHE)/venv/bin/python
# The system's Python may be too old.
LOCAL_CLUSTER = $(wildcard $(PYTHON)) deploy/local-cluster
PYTEST = $(PYTHON) -m pytest $(if $(MARKED),-m '$(MARKED)')
CARGO_DENY := 0.19.0
DENY := $(CACHE)/cargo-deny-$(CARGO_DENY)/bin/cargo-deny
CARGO_NEXTEST := 0.9.132
NEXTEST := $(CACHE)/cargo-nextest-$(CARGO_NEXTEST)/bin/cargo-nextest
CARGO_FUZZ := 0.13.2
MDBOOK_VERSION := 0.5.2
MDBOOK_ROOT := $(CACHE)/mdbook-$(MDBOOK_VERSION)
MDBOOK := $(MDBOOK_ROOT)/bin/mdbook
# The commits of 0.1.0, 0.2.0 and 0.3.0.
RELEASES := d6f3901 42e3e3e e175c1c

# Where `demo KEEP=1` and `cluster-up` put their cluster.
CLUSTER ?= .demo
# Messages that the demo sends.
COUNT ?= 5005
# The store of `demo`, `cluster-up`, `drill`, `bench` and `compose-*`: replicated, shared, postgres or mysql, which runs MariaDB.
STORE ?=
LOCAL_STORE := $(patsubst mysql,mariadb,$(STORE))
STORE_FLAG := $(if $(STORE),--store $(LOCAL_STORE))
DEPS ?= all
COMPOSE := deploy/docker/compose
COMPOSE_STORE := $(patsubst mariadb,mysql,$(filter-out replicated,$(STORE)))

.PHONY: help
help: ## list the targets
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{ printf "  %-20s %s\n", $$1, $$2 }'

.PHONY: deps
deps: ## install missing packages (DEPS=build, demo, shared, postgres, mariadb, mysql, kubernetes, lint, tests, figures, instructions, pgo, release, python or all)
	@echo "Checking dependencies"
	deploy/deps $(DEPS)

.PHONY: claim-build-directory
claim-build-directory: ## make cargo recompile the workspace's crates if another checkout built them last
	@deploy/claim-build-directory $(CARGO_TARGET_DIR)

# Every target that compiles the workspace is listed here, or depends on one that is.
build build-dev build-demo build-tests dist pgo check clippy docs reference test-doc test-rust-api: claim-build-directory
sim sim-resize sim-jms sim-history sim-network sim-sites disk model bench-core bench-codec bench-embedded: claim-build-directory

.PHONY: build
build: ## build the optimized binary
	@$(CARGO) build --release --locked --package replicamq-server
	echo "Built $(RELEASE_BIN)"

# `--examples` enables the features that the tests need, so that they reuse the compiled dependencies.
.PHONY: build-dev
build-dev: ## build the lightly optimized binary for the tests
	@$(CARGO) build --locked --workspace --bins --examples
	echo "Built $(DEV_BIN)"

.PHONY: build-demo
build-demo: ## build an unoptimized binary, which compiles fastest
	@$(CARGO) build --profile demo --locked --package replicamq-server
	echo "Built $(DEMO_BIN)"

demo demo-network demo-standby cluster-up drill: BIN := $(or $(wildcard $(DEV_BIN)),$(DEMO_BIN))
test test-long test-compiled test-jms-py test-jms-py-long test-stomp test-jms-cluster test-jms-sql test-memory test-admin test-admin-long test-tokens-long test-kubernetes test-network test-network-long test-failover test-failover-long test-site test-site-long test-stores-py test-stores-long test-protocols test-protocols-long test-jca test-jca-long test-migration test-migration-long test-xml test-xml-long test-jms test-scripts test-manual test-soak-long test-upgrade: BIN = $(DEV_BIN)
# The default depends on the core count, so the suites choose, and together cover both forms on any machine.
test-stomp test-stores-py test-jms-sql test-site: export REPLICAMQ_IO_THREADS ?= 0
test-admin test-admin-long test-network test-protocols test-memory test-site-long: export REPLICAMQ_IO_THREADS ?= 2
bench instructions nemesis soak figures-failover figures-history figures-mass-events: BIN = $(RELEASE_BIN)
test-install: REPLICAMQ_BIN = $(DIST_BIN)
demo cluster-up bench: DEPS = $(or $(filter shared postgres mariadb,$(patsubst journal,postgres,$(LOCAL_STORE))),demo)
demo-network demo-standby: DEPS = demo
test-kubernetes soak test-jms figures-stores figures-kubernetes figures-failover figures-history figures-mass-events figures-budget: DEPS = tests
benchmarks figures-jms figures-protocols: DEPS = figures
check: DEPS = lint
instructions: DEPS = instructions
pgo: DEPS = pgo
release: DEPS = release

.PHONY: dist
dist: $(filter pgo,$(MAKECMDGOALS)) ## build the self-contained binary that ships, with link-time optimization and any profile from `make pgo` (PGO=require or off)
	@deploy/dist build
	echo "Built $(DIST_BIN)"

.PHONY: pgo
pgo: deps ## build an instrumented binary and train it, for profile-guided optimization in `make dist`
	@deploy/dist train $(PYTHON) tests/benchmarks/train

.PHONY: demo
demo: deps $(DEMO_BUILD) ## start three brokers, kill the master under load, and check every message (KEEP=1 leaves them running; STORE=shared, postgres or mysql: two brokers)
	@$(PYTHON) deploy/demo $(STORE_FLAG) --count $(COUNT) $(if $(KEEP),--keep) $(CLUSTER)

.PHONY: demo-network
demo-network: deps $(DEMO_BUILD) ## bridge two groups of three, kill both masters under load, and check every message (KEEP=1 leaves them running)
	@$(PYTHON) deploy/demo-network --count $(COUNT) $(if $(KEEP),--keep) $(CLUSTER)-network

.PHONY: demo-standby
demo-standby: deps $(DEMO_BUILD) ## attach a standby site, switch over under load, lose a site, and check every message (KEEP=1 leaves both running)
	@$(PYTHON) deploy/demo-standby --count $(COUNT) $(if $(KEEP),--keep) $(CLUSTER)-standby

.PHONY: cluster-up
cluster-up: deps $(DEMO_BUILD) ## start a local cluster of three in CLUSTER (.demo), or two brokers on a STORE
	@$(LOCAL_CLUSTER) $(STORE_FLAG) start $(CLUSTER)

.PHONY: cluster-status
cluster-status: ## show the local cluster's status
	@$(LOCAL_CLUSTER) status $(CLUSTER)

.PHONY: cluster-down
cluster-down: ## stop the local cluster; its data stays in CLUSTER
	@$(LOCAL_CLUSTER) stop $(CLUSTER)

.PHONY: check
check: deps lint ## lint and the fast tests
	$(CARGO) test --locked --workspace --lib --bins --test tidy

# RocksDB comes first, so that two downloads from conda-forge never compete for its package cache.
.PHONY: prepare-tests
prepare-tests: ## build the tests' binary, and meanwhile install what the tests need (MEANWHILE="lint-quick deny": more targets)
	@deploy/deps build
	deploy/with-rocksdb true
	$(MAKE) --jobs build-dev test-tools

.PHONY: test-tools
test-tools: ## install the packages and tools of the tests
	@$(MAKE) --jobs=1 --silent deps DEPS=tests $(NEXTEST) $(MDBOOK) $(MEANWHILE)

RUNNER_OPTIONS = $(if $(LANES),--lanes $(LANES)) $(if $(SUITES),--suites $(SUITES))
.PHONY: test
test: prepare-tests ## the full test suite (SUITES="test-xml rust-unit": only these; LANES=n: suites at once; ALSO=clippy: more targets to run in its idle time)
	@$(PYTHON) tests/lanes/run $(CARGO_TARGET_DIR) $(ALSO) $(RUNNER_OPTIONS)

.PHONY: test-lanes
test-lanes: ## tests of the runner behind `make test`
	$(PYTEST) tests/lanes

$(NEXTEST):
	@deploy/rust-tool $(@D:/bin=) cargo-nextest $(CARGO_NEXTEST)

# With these lists, nextest runs the tests without waiting for cargo's lock.
TEST_LISTS := $(CARGO_TARGET_DIR)/test-lists
.PHONY: build-tests
build-tests: $(NEXTEST) ## compile the Rust tests
	@mkdir -p $(TEST_LISTS)
	cargo metadata --locked --format-version 1 >$(TEST_LISTS)/cargo.json
	export RUSTC_WRAPPER=$${RUSTC_WRAPPER-$(CURDIR)/tests/harness/rustc-wrapper}
	deploy/with-rocksdb $(NEXTEST) nextest list --locked --workspace --list-type binaries-only --message-format json >$(TEST_LISTS)/binaries.json

.PHONY: test-rust
test-rust: test-compiled test-doc ## unit tests, the simulator and cluster tests with real processes

.PHONY: test-compiled
test-compiled: build-dev build-tests ## the Rust tests without the documentation's examples (SUITE=unit, simulation, cluster, cluster-long, nemesis or nemesis-long; ONLY=name)
	@reports=$(abspath $(or $(TEST_REPORTS),$(TEST_LISTS)))
	printf 'store.dir = "%s"\n' "$$reports" >"$$reports/store.toml"
	$(if $(filter cluster cluster-long,$(or $(SUITE),cluster)),$(PYTHON) tests/harness/with-zookeeper) \
	    $(NEXTEST) nextest run --config-file tests/nextest.toml --tool-config-file "make:$$reports/store.toml" --profile $(or $(SUITE),default) \
	    --cargo-metadata $(TEST_LISTS)/cargo.json --binaries-metadata $(TEST_LISTS)/binaries.json $(ONLY)

.PHONY: test-doc
test-doc: ## the examples in the crates' documentation
	$(CARGO) test --locked --workspace --doc

.PHONY: test-rust-api
test-rust-api: ## rustdoc's lints, and the public Rust items of every release
	$(PYTEST) tests/deploy_py/test_released_rust.py

.PHONY: test-long
test-long: prepare-tests ## the slow tests, with a new seed; resumes an interrupted run (SUITES=test-upgrade: only these; LONG_SEED=n)
	@$(PYTHON) tests/lanes/run $(CARGO_TARGET_DIR) --long $(if $(LONG_SEED),--seed $(LONG_SEED)) $(RUNNER_OPTIONS)

.PHONY: test-drills
test-drills: build-dev ## the simulator's failover drills, with many more seeds than in `make test`
	DRILLS=40 $(CARGO) test --locked --workspace --test simulation -- --skip every_seed

.PHONY: test-upgrade
test-upgrade: build-dev ## upgrade a running cluster from each earlier release, and downgrade it again
	@for release in $(RELEASES); do
	    REPLICAMQ_EARLIER=$$(tests/earlier $(CACHE) $$release)
	    export REPLICAMQ_EARLIER
	    $(CARGO) test --locked --workspace --test upgrade
	done

.PHONY: test-install
test-install: dist ## check the results of `make package`, `make install` and `cargo install --git`, and use the library by git URL
	$(PYTEST) tests/install_py

.PHONY: reference
reference: ## regenerate docs/cli.md and docs/configuration.md from the code
	UPDATE_REFERENCE=1 $(CARGO) test --locked --workspace --bins reference::

.PHONY: sim
sim: ## simulate a cluster under faults: SEEDS=n [FROM=m] runs many seeds, SEED=17 [LINES=n] prints one
	@cargo sim --locked -- --exact every_seed_keeps_the_promises

.PHONY: sim-resize
sim-resize: ## simulate a cluster that grows and shrinks under faults, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_keeps_the_promises_while_the_size_changes

.PHONY: sim-jms
sim-jms: ## simulate a cluster whose consumers behave like ActiveMQ's Java client, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_removes_only_what_java_clients_finished

.PHONY: sim-history
sim-history: ## simulate a cluster whose destinations keep their history, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_keeps_each_finished_copy_in_history

.PHONY: sim-network
sim-network: ## simulate a network of two or three clusters under faults, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_of_a_network_consumes_each_message_once

.PHONY: sim-sites
sim-sites: ## simulate a primary and its standby site under faults, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_of_two_sites_keeps_the_invariants

.PHONY: disk
disk: ## crash the log on a simulated disk: SEEDS=n [FROM=m] runs many seeds, SEED=17 prints one
	@cargo test --release --locked --package replicamq-simulation --test disk -- --exact every_seed_keeps_the_promises --nocapture

.PHONY: model
model: ## model-check a small cluster: TIMEOUTS=n CRASHES=n PROPOSALS=n BREAKS=n
	cargo test --release --locked --package replicamq-simulation --test model -- --nocapture

.PHONY: nemesis
nemesis: deps build ## inject faults into real processes for MINUTES=n (default: each kind once); SEED=n, FAULT=kind, REPORT=file
	@SEED=$(or $(SEED),$$RANDOM$$RANDOM) REPORT=$(abspath $(REPORT)) $(CARGO) test --locked --workspace --test nemesis -- --exact --nocapture \
	    every_fault_in_an_order_of_chance_costs_nothing_that_was_acknowledged

.PHONY: soak
soak: deps build ## all protocols, connection churn and failovers for MINUTES=n (30); memory, descriptors and disk must level off (SOAK="--help": options)
	@$(PYTHON) tests/soak/run --minutes $(or $(MINUTES),30) $(SOAK)

.PHONY: test-soak-judge
test-soak-judge: ## unit tests of the soak's verdict and ledger
	$(PYTEST) tests/soak

.PHONY: test-soak-long
test-soak-long: build-dev ## three minutes of the soak, which check only its ledger and the progress of its clients
	$(PYTHON) tests/soak/run --minutes 3 --failover-seconds 20 --ledger-only

.PHONY: mutations
mutations: ## check that the simulator finds each injected defect (DEFECT=name: only one)
	@tests/simulation/mutants $(DEFECT)

.PHONY: fuzz
fuzz: ## fuzz the decoders, MINUTES=n each (TARGET=name: only one; KEEP=1: update the corpus)
	@if ! cargo fuzz --version >/dev/null 2>&1; then
	    echo "Installing cargo-fuzz $(CARGO_FUZZ) into $(CACHE)/tools, once"
	    CARGO_TARGET_DIR=$(CACHE)/tools-target cargo install --locked --root $(CACHE)/tools cargo-fuzz@$(CARGO_FUZZ)
	fi
	FUZZ_CACHE=$(CACHE)/fuzz MINUTES=$(or $(MINUTES),1) KEEP=$(KEEP) deploy/with-rocksdb tests/fuzz/run $(TARGET)

.PHONY: test-clients
test-clients: test-stomp test-jms-cluster ## third-party clients in Python, Ruby, PHP, Perl, Java and a browser, against a real cluster

.PHONY: test-stomp
test-stomp: build-dev ## the STOMP part of test-clients
	$(PYTEST) tests/stomp_py

.PHONY: test-jms-cluster
test-jms-cluster: build-dev ## the JMS part of test-clients
	REPLICAMQ_IO_THREADS=2 $(PYTHON) tests/jms/run --against replicamq

.PHONY: test-jms-py
test-jms-py: build-dev ## JMS acknowledgements, transactions and competing consumers, with ActiveMQ's 5.x and 6.x clients
	$(PYTEST) tests/jms_py

.PHONY: test-jms-py-long
test-jms-py-long: build-dev ## the same with the slow tests and many more master kills
	$(PYTEST) tests/jms_py --long

.PHONY: test-memory
test-memory: build-dev ## the same clients against one standalone broker with the memory store, without the tests that restart it
	$(PYTEST) tests/stomp_py --store memory
	$(PYTHON) tests/jms/run --against memory

.PHONY: test-admin
test-admin: build-dev ## the console in a browser, the HTTP APIs, monitoring and access control
	$(PYTEST) tests/admin_py

.PHONY: test-admin-long
test-admin-long: build-dev ## the slow tests that test-admin omits
	$(PYTEST) tests/admin_py --long -m long --ignore tests/admin_py/test_tokens_kubernetes.py

.PHONY: test-tokens-long
test-tokens-long: build-dev ## logins with the service account tokens of a real Kubernetes API server
	deploy/deps kubernetes
	$(PYTEST) tests/admin_py/test_tokens_kubernetes.py --long

.PHONY: test-kubernetes
test-kubernetes: deps build-dev ## the Helm chart's variants and fault drills on a one-node Kubernetes (needs root; ONLY=name: matching tests)
	deploy/deps kubernetes
	$(PYTEST) tests/kubernetes_py --long $(if $(ONLY),-k '$(ONLY)')

.PHONY: test-network
test-network: build-dev ## networks of brokers, also with ActiveMQ at the other end
	$(PYTEST) tests/network_py

.PHONY: test-network-long
test-network-long: build-dev ## the same with every variant, and two replicated groups under many failovers and broken links
	$(PYTEST) tests/network_py --long

.PHONY: test-failover
test-failover: build-dev ## handovers, logins, slow disks, wrong clocks, silent machines and stale sites, with real clients
	$(PYTEST) tests/failover_py

.PHONY: test-failover-long
test-failover-long: build-dev ## its slow tests, with Spring Boot and Camel
	$(PYTEST) tests/failover_py --long -m long

.PHONY: test-site
test-site: build-dev ## a standby site: attaching, switchover, forced promotion, and a ledger over a delayed and lossy link
	$(PYTEST) tests/site_py

.PHONY: test-site-long
test-site-long: build-dev ## the same with more clusters and many more faults
	$(PYTEST) tests/site_py --long

.PHONY: test-stores
test-stores: test-stores-py test-jms-sql ## the shared-directory and SQL stores, against real database servers

.PHONY: test-stores-py
test-stores-py: build-dev ## the Python part of test-stores
	$(PYTEST) tests/stores_py

.PHONY: test-jms-sql
test-jms-sql: build-dev ## the JMS part of test-stores
	$(PYTHON) tests/jms/run --against postgres --only XaTest TimeTest DurableTest TransactionTest Drill --rounds 1

.PHONY: test-stores-long
test-stores-long: build-dev ## the same under many faults, the client suites against every store, and the stores in containers
	deploy/deps mysql
	if [ -x $(CACHE)/mysql/bin/mysqld ]; then MYSQL_SERVER=mysql $(CARGO) test --locked --workspace --test contract mysql; fi
	$(PYTEST) tests/stores_py --long
	for store in shared postgres mariadb journal $$(if [ -x $(CACHE)/mysql/bin/mysqld ]; then echo mysql; fi); do
	    $(PYTHON) tests/jms/run --against $$store
	done
	for store in shared postgres mariadb; do $(PYTEST) tests/stomp_py --store $$store; done
	$(PYTEST) tests/deploy_py -m long --long

.PHONY: test-protocols
test-protocols: build-dev ## AMQP, MQTT, XMPP and SOAP clients, the HTTP and UDP transports, and messages between all protocols
	$(PYTEST) tests/protocols_py

.PHONY: test-protocols-long
test-protocols-long: build-dev ## the same with the slow tests and many more master kills
	$(PYTEST) tests/protocols_py --long

.PHONY: test-jca
test-jca: build-dev ## ActiveMQ's resource adapter with Spring and Bitronix, and SOAP over JMS
	$(PYTHON) tests/jca/run --against replicamq --rounds 3

.PHONY: test-jca-long
test-jca-long: build-dev ## its ledger through many master kills, and the same suite against ActiveMQ
	$(PYTHON) tests/jca/run --against replicamq --only LedgerTest --rounds 30
	$(PYTHON) tests/jca/run --against activemq

.PHONY: test-migration
test-migration: build-dev ## activemq.xml, migrate, export, backup, resizing a cluster, and the commands that set one up
	$(PYTEST) tests/migration_py

.PHONY: test-migration-long
test-migration-long: build-dev ## the same with the slow tests and many more kills
	$(PYTEST) tests/migration_py --long

.PHONY: test-xml
test-xml: build-dev ## what clients observe under each setting of an activemq.xml
	$(PYTEST) tests/differential_py

.PHONY: test-xml-long
test-xml-long: build-dev ## the same scenarios on ActiveMQ too, which confirms their expectations
	$(PYTEST) tests/differential_py --long

.PHONY: test-jms
test-jms: deps $(if $(filter-out activemq,$(AGAINST)),build-dev) ## Java programs with ActiveMQ's own client, against ActiveMQ (AGAINST=replicamq, memory, shared, postgres, mariadb, mysql or journal: ours; ONLY=class: its tests; ROUNDS=n: kills)
	@$(if $(filter mysql,$(AGAINST)),deploy/deps mysql)
	$(PYTHON) tests/jms/run $(if $(AGAINST),--against $(AGAINST)) $(if $(ONLY),--only $(ONLY)) $(if $(ROUNDS),--rounds $(ROUNDS))

.PHONY: test-deploy
test-deploy: test-scripts test-manual ## test-scripts and test-manual

.PHONY: test-scripts
test-scripts: build-dev ## scripts, systemd units, and the container cluster where Docker is usable
	$(PYTEST) tests/deploy_py --ignore tests/deploy_py/test_documents.py --ignore tests/deploy_py/test_released_rust.py
	$(PYTHON) -m pytest tests/benchmarks

.PHONY: test-manual
test-manual: build-dev ## the commands and links in the documents
	$(PYTEST) tests/deploy_py/test_documents.py

.PHONY: lint
lint: lint-quick clippy ## rustfmt, ruff, mypy, shellcheck and clippy

.PHONY: lint-quick
lint-quick: ## rustfmt, ruff, mypy and shellcheck
	cargo fmt --all --check
	$(PYTHON) tests/lint/run.py

.PHONY: clippy
clippy: ## clippy, warnings denied
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings
	$(CARGO) clippy --locked --package replicamq --no-default-features -- -D warnings

.PHONY: docs
docs: ## the crates' documentation, warnings denied
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --locked --workspace --no-deps

$(MDBOOK_ROOT)/bin/mdbook:
	@deploy/rust-tool $(MDBOOK_ROOT) mdbook $(MDBOOK_VERSION) --no-default-features --features search

# Compiling mdBook must not count toward a test's timeout.
test-scripts test-install: $(MDBOOK)

SITE := $(CARGO_TARGET_DIR)/site
.PHONY: site
site: $(MDBOOK) ## build the manual as a searchable site (SITE=directory)
	@deploy/package/site "$(MDBOOK)" "$(SITE)"

$(DENY):
	@deploy/rust-tool $(@D:/bin=) cargo-deny $(CARGO_DENY)

.PHONY: deny
deny: $(DENY) ## licences, sources, bans and, where the advisory database can be fetched, advisories
	@if $(DENY) fetch db; then
	    $(DENY) --locked check
	else
	    echo "NOT CHECKED: advisories. Their database could not be fetched from here; bans, licences and sources are checked."
	    $(DENY) --locked check bans licenses sources
	fi

.PHONY: image
image: ## the container image replicamq:local
	@$(COMPOSE) image

.PHONY: compose-up
compose-up: ## ZooKeeper and three brokers in containers, or two brokers on a STORE
	@$(COMPOSE) $(COMPOSE_STORE) up

.PHONY: compose-status
compose-status: ## show the container cluster's status
	@$(COMPOSE) $(COMPOSE_STORE) status

.PHONY: compose-down
compose-down: ## stop the container cluster and remove its volumes
	@$(COMPOSE) $(COMPOSE_STORE) down

.PHONY: compose-ensemble-up
compose-ensemble-up: ## three ZooKeeper servers and three brokers in containers
	@$(COMPOSE) ensemble up

.PHONY: compose-ensemble-status
compose-ensemble-status: ## show the status of that cluster
	@$(COMPOSE) ensemble status

.PHONY: compose-ensemble-down
compose-ensemble-down: ## stop that cluster and remove its volumes
	@$(COMPOSE) ensemble down

.PHONY: compose-network-up
compose-network-up: ## ZooKeeper and two bridged groups of three brokers in containers
	@$(COMPOSE) network up

.PHONY: compose-network-down
compose-network-down: ## stop the two groups and remove their volumes
	@$(COMPOSE) network down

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
benchmarks: deps dist ## compare with ActiveMQ, Artemis, Kafka, RabbitMQ and NATS, and write docs/benchmarks.md (up to an hour; BENCH="--quick --only tls")
	@REPLICAMQ_BIN=$(DIST_BIN) $(PYTHON) tests/benchmarks/run $(BENCH)

.PHONY: figures
figures: deps dist ## measure failover, memory, catch-up and queue depth
	@REPLICAMQ_BIN=$(DIST_BIN) $(PYTHON) tests/benchmarks/figures $(CLUSTER)-figures

.PHONY: figures-jms
figures-jms: deps dist ## print the JMS throughput tables of `make benchmarks`
	@REPLICAMQ_BIN=$(DIST_BIN) $(PYTHON) tests/jms/figures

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

.PHONY: drill
drill: cluster-up ## kill the local cluster's master ROUNDS times under load (SIGNAL=terminate: planned stops); fails on any loss
	@$(REPLICAMQ_BIN) drill kill-master --rounds $(or $(ROUNDS),10) --signal $(or $(SIGNAL),kill) --target local --local-dir $(CLUSTER)
	echo "The cluster is still running: 'make clean' stops and removes it"

# Where `install` puts things; packagers set DESTDIR. sudo is asked for only where it is needed.
PREFIX ?= /usr/local
SUDO := $(if $(DESTDIR),,$(if $(filter 0,$(shell id -u)),,sudo))
INSTALLED := $(DESTDIR)$(PREFIX)
.PHONY: install
install: dist site ## put the binary, the systemd unit, the sample configuration, the manual and completions under PREFIX (/usr/local)
	@deploy/package/licenses $(CARGO_TARGET_DIR)/THIRD-PARTY-LICENSES
	$(SUDO) deploy/package/stage $(DIST_BIN) $(INSTALLED) "$(PREFIX)" "$(SITE)" $(CARGO_TARGET_DIR)/THIRD-PARTY-LICENSES
	echo "Installed into $(INSTALLED); docs/deployment.md has the next steps"

# Where `package` puts its files.
PACKAGES ?= dist
.PHONY: package
package: $(if $(BINARY),,dist) site ## build a .deb and a tarball in PACKAGES (dist); BINARY=file packages a binary that is already built
	@deploy/package/build $(or $(BINARY),$(DIST_BIN)) $(PACKAGES) "$(SITE)"

.PHONY: release
release: deps site $(DENY) ## build and verify the packages, image, chart, SBOM and checksums in PACKAGES (needs root; ADVISORY_DB=directory)
	@[ "$$(id -u)" -eq 0 ] || { echo "The image's layers need root." >&2; exit 1; }
	[ -z "$$(git status --porcelain)" ] || { echo "A release needs a checkout without changes." >&2; exit 1; }
	deploy/package/advisories $(DENY) | tee $(CARGO_TARGET_DIR)/advisories.txt
	deploy/package/maintainer >/dev/null
	deploy/package/destination $(PACKAGES) $(CARGO_TARGET_DIR)/advisories.txt >/dev/null
	[ "$$(deploy/dist status)" = current ] || $(MAKE) pgo
	$(MAKE) dist PGO=require
	deploy/package/release $(DIST_BIN) $(PACKAGES) "$(SITE)" $(CARGO_TARGET_DIR)/advisories.txt

.PHONY: clean
clean: ## stop the local clusters and remove them (the build in the cache stays: `cargo clean` removes that)
	@if [ -f $(CLUSTER)/cluster.env ]; then $(LOCAL_CLUSTER) stop $(CLUSTER); fi
	for group in $(CLUSTER)-{network,standby}/{west,east}; do if [ -f $$group/cluster.env ]; then $(LOCAL_CLUSTER) stop $$group; fi; done
	rm -rf $(CLUSTER) $(if $(CLUSTER),$(CLUSTER)-network $(CLUSTER)-standby)
