##@ Test suites

# Every target of this file that compiles the workspace is listed here, or depends on one that does.
build-tests test-doc: claim-build-directory

test test-long test-compiled test-jms-py test-jms-py-long test-stomp test-jms-cluster test-jms-sql test-memory test-admin test-admin-long test-tokens-long test-kubernetes test-network test-network-long test-failover test-failover-long test-site test-site-long test-stores-py test-stores-long test-protocols test-protocols-long test-jca test-jca-long test-migration test-migration-long test-xml test-xml-long test-jms test-scripts test-manual test-soak-long test-upgrade: BIN = $(DEV_BIN)
# The default depends on the core count, so the suites choose, and together cover both forms on any machine.
test-stomp test-stores-py test-jms-sql test-site: export REPLICAMQ_IO_THREADS ?= 0
test-admin test-admin-long test-network test-protocols test-memory test-site-long: export REPLICAMQ_IO_THREADS ?= 2
test-install: REPLICAMQ_BIN = $(DIST_BIN)
test-kubernetes test-jms: DEPS = tests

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
	@deploy/build/rust-tool $(@D:/bin=) cargo-nextest $(CARGO_NEXTEST)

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

.PHONY: test-soak-judge
test-soak-judge: ## unit tests of the soak's verdict and ledger
	$(PYTEST) tests/soak

.PHONY: test-soak-long
test-soak-long: build-dev ## three minutes of the soak, which check only its ledger and the progress of its clients
	$(PYTHON) tests/soak/run --minutes 3 --failover-seconds 20 --ledger-only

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

# Compiling mdBook must not count toward a test's timeout.
test-scripts test-install: $(MDBOOK)
