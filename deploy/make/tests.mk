##@ Test suites

# Every target of this file that compiles the workspace is listed here, or depends on one that does.
build-tests test-crate test-doc: claim-build-directory

# `test-NAME` runs the folder tests/NAME_py, and `test-NAME-long` adds its slow tests.
FOLDER_SUITES := $(foreach name,admin failover jms-py migration network protocols site stomp xml,test-$(name) test-$(name)-long)
test-jms-py test-jms-py-long: SUITE_FOLDER = jms_py
test-xml test-xml-long: SUITE_FOLDER = differential_py
test-migration-long: SUITE_OPTIONS = --ignore tests/migration_py/test_upgrade_installations.py
test-admin-long: SUITE_OPTIONS = --ignore tests/admin_py/test_tokens_kubernetes.py

BROKER_SUITES := test-compiled test-first-tier test-jms test-jms-cluster test-jms-long test-jms-sql test-memory test-kubernetes test-upgrade
BROKER_SUITES += test-containers test-scripts test-manual test-deploy-long test-stores-py test-stores-long test-tokens-long test-soak-long
BROKER_SUITES += test-jca test-jca-long $(FOLDER_SUITES)
test test-ci test-long $(BROKER_SUITES): BIN = $(DEV_BIN)
# The default depends on the core count, so the suites choose, and together cover both forms on any machine.
test-stomp test-stomp-long test-stores-py test-jms-sql test-site: export REPLICAMQ_IO_THREADS ?= 0
test-admin test-admin-long test-jms-long test-network test-protocols test-memory test-site-long: export REPLICAMQ_IO_THREADS ?= 2
test-first-tier: export REPLICAMQ_IO_THREADS ?= $(if $(filter jms protocols_py,$(FOLDER)),2,0)
test-install test-systemd: REPLICAMQ_BIN = $(DIST_BIN)
test-kubernetes test-jms: DEPS = tests

# FIRST_TIER=only or omit divides a suite by tests/first-tier.txt.
FIRST_TIER_FLAG = $(if $(FIRST_TIER),--first-tier=$(FIRST_TIER))
PYTEST += $(FIRST_TIER_FLAG)

RUNNER = $(PYTHON) tests/lanes/run $(CARGO_TARGET_DIR)
RUNNER_OPTIONS = $(if $(LANES),--lanes $(LANES)) $(if $(SUITES),--suites $(SUITES))
# Any suite or target beyond the first tier needs the packages of all tiers.
BEYOND_FIRST_TIER = $(ALSO)$(filter-out first-% build-tests rust-unit rust-simulation rust-cluster-quick,$(SUITES))

.PHONY: test
test: $(if $(BEYOND_FIRST_TIER),prepare-tests,prepare-first-tier) ## the first tier of tests (SUITES="test-xml rust-unit": these suites of any tier; LANES=n: suites at once; ALSO=clippy: more targets)
	@$(RUNNER) $(ALSO) $(RUNNER_OPTIONS)

.PHONY: test-ci
test-ci: prepare-tests ## the second tier, which .ci/run adds to `make test`: the lints, and every other feature with its real client
	@$(RUNNER) $(ALSO) --ci $(RUNNER_OPTIONS)

.PHONY: test-long
test-long: prepare-tests ## the third tier: slow tests with a new seed; resumes an interrupted run (SUITES=test-upgrade: only these; LONG_SEED=n)
	@$(RUNNER) --long $(if $(LONG_SEED),--seed $(LONG_SEED)) $(RUNNER_OPTIONS)

.PHONY: test-long-status
test-long-status: ## show the commit on which each long suite last passed
	@$(or $(wildcard $(PYTHON)),python3) tests/lanes/report $(CARGO_TARGET_DIR) passes

.PHONY: test-cpu
test-cpu: ## compare the CPU time of the last `make test` and `make test-ci` together with the budget of .ci/run
	@$(or $(wildcard $(PYTHON)),python3) tests/lanes/report $(CARGO_TARGET_DIR) cpu

# The runner adds the CPU time of the steps in this file to its summary.
PREPARATION := $(CARGO_TARGET_DIR)/test-preparation
TIMED := tests/lanes/timed $(PREPARATION)
timed-%:
	@$(TIMED) $* $(MAKE) $*

# RocksDB comes first, so that two downloads from conda-forge never compete for its package cache.
.PHONY: prepare-build
prepare-build: ## install the compiler's packages and RocksDB
	@mkdir -p $(CARGO_TARGET_DIR)
	rm -f $(PREPARATION)
	$(TIMED) deps deploy/deps build
	$(TIMED) rocksdb deploy/with-rocksdb true

.PHONY: prepare-first-tier
prepare-first-tier: prepare-build ## build the tests' binary, and meanwhile install what `make test` needs
	@$(MAKE) --jobs timed-build-dev timed-first-tier-tools

.PHONY: prepare-tests
prepare-tests: prepare-build ## the same for all tiers (MEANWHILE="lint-quick deny": more targets)
	@$(MAKE) --jobs timed-build-dev timed-test-tools

.PHONY: first-tier-tools
first-tier-tools: ## install the packages and tools of `make test`
	@$(MAKE) --jobs=1 --silent deps DEPS=first-tier $(NEXTEST) $(MEANWHILE)

.PHONY: test-tools
test-tools: ## install the packages and tools of all tiers
	@$(MAKE) --jobs=1 --silent deps DEPS=tests $(NEXTEST) $(MDBOOK) $(MEANWHILE)

.PHONY: test-first-tier
test-first-tier: build-dev ## the entries of tests/first-tier.txt in one folder (FOLDER=stomp_py)
	$(if $(filter jms,$(FOLDER)),$(PYTHON) tests/jms/run --against replicamq --rounds 2,$(PYTHON) -m pytest tests/$(FOLDER)) --first-tier=only

.PHONY: test-lanes
test-lanes: ## tests of the runner behind the three tiers
	$(PYTEST) tests/lanes

$(NEXTEST):
	@deploy/build/rust-tool $(@D:/bin=) cargo-nextest $(CARGO_NEXTEST)

# With these lists, nextest runs the tests without waiting for cargo's lock.
TEST_LISTS := $(CARGO_TARGET_DIR)/test-lists
.PHONY: build-tests
build-tests: $(NEXTEST) ## compile the Rust tests
	@mkdir -p $(TEST_LISTS)
	cargo metadata --locked --format-version 1 >$(TEST_LISTS)/cargo.json
	$(UNOPTIMIZED_TESTS) deploy/with-rocksdb $(NEXTEST) nextest list --locked --workspace --list-type binaries-only --message-format json >$(TEST_LISTS)/binaries.json

.PHONY: test-crate
test-crate: ## compile and run the unit tests of one crate (CRATE=core; ONLY=name: matching tests)
	@$(if $(CRATE),,$(error name a folder of broker/ or replication/, as in CRATE=core))
	$(UNOPTIMIZED_TESTS) $(CARGO) test --locked --manifest-path $(or $(wildcard */$(CRATE)/Cargo.toml),$(CRATE)/Cargo.toml) --tests $(ONLY)

.PHONY: test-rust
test-rust: test-compiled test-doc ## unit tests, the simulator and cluster tests with real processes

.PHONY: test-compiled
test-compiled: build-dev build-tests ## the Rust tests without the documentation's examples (SUITE=unit, features, simulation, cluster-quick, cluster, cluster-long, nemesis or nemesis-long; ONLY=name)
	@reports=$(abspath $(or $(TEST_REPORTS),$(TEST_LISTS)))
	printf 'store.dir = "%s"\n' "$$reports" >"$$reports/store.toml"
	$(if $(filter cluster-quick cluster cluster-long,$(or $(SUITE),cluster)),$(PYTHON) tests/harness/with-zookeeper) \
	    $(NEXTEST) nextest run --config-file tests/nextest.toml --tool-config-file "make:$$reports/store.toml" --profile $(or $(SUITE),default) \
	    --cargo-metadata $(TEST_LISTS)/cargo.json --binaries-metadata $(TEST_LISTS)/binaries.json $(ONLY)

.PHONY: test-doc
test-doc: ## the examples in the crates' documentation
	$(CARGO) test --locked --workspace --doc

.PHONY: test-upgrade
test-upgrade: build-dev ## upgrade a running cluster from the last release, and downgrade it again
	@REPLICAMQ_EARLIER=$$(tests/earlier $(CACHE) $(LAST_RELEASE))
	export REPLICAMQ_EARLIER
	$(CARGO) test --locked --workspace --test upgrade
	$(PYTHON) -m pytest tests/admin_py/test_open_ports.py -k two_rounds
	$(PYTHON) -m pytest tests/migration_py/test_upgrade_installations.py --long

.PHONY: test-install
test-install: dist ## check the results of `make package`, `make install` and `cargo install --git`, and use the library by git URL
	$(PYTEST) tests/install_py --long

.PHONY: test-soak-judge
test-soak-judge: ## unit tests of the soak's verdict and ledger
	$(PYTEST) tests/soak

.PHONY: test-soak-long
test-soak-long: build-dev ## three minutes of the soak, which check only its ledger and the progress of its clients
	$(PYTEST) tests/soak --long
	$(PYTHON) tests/soak/run --minutes 3 --failover-seconds 20 --ledger-only

##= test-NAME[-long]: ## a folder of tests/README.md, and with -long its slow tests: admin, failover, jms-py, migration, network, protocols, site, stomp or xml
.PHONY: $(FOLDER_SUITES)
$(FOLDER_SUITES): build-dev
	$(PYTEST) tests/$(or $(SUITE_FOLDER),$(word 2,$(subst -, ,$@))_py) $(if $(filter %-long,$@),--long) $(SUITE_OPTIONS)

.PHONY: test-jms-cluster
test-jms-cluster: build-dev ## ActiveMQ's Java client against a real cluster
	REPLICAMQ_IO_THREADS=2 $(PYTHON) tests/jms/run --against replicamq $(FIRST_TIER_FLAG)

.PHONY: test-jms-long
test-jms-long: build-dev ## the same with the slow tests and more master kills
	$(PYTHON) tests/jms/run --against replicamq --long --rounds 10

.PHONY: test-memory
test-memory: build-dev ## the same clients against one standalone broker with the memory store, without the tests that restart it
	$(PYTEST) tests/stomp_py --store memory --long
	$(PYTHON) tests/jms/run --against memory --long

.PHONY: test-tokens-long
test-tokens-long: build-dev ## logins with the service account tokens of a real Kubernetes API server
	deploy/deps kubernetes
	$(PYTEST) tests/admin_py/test_tokens_kubernetes.py --long

.PHONY: test-kubernetes
test-kubernetes: deps build-dev ## the Helm chart's variants and fault drills on a one-node Kubernetes (needs root; ONLY=name: matching tests)
	deploy/deps kubernetes
	$(PYTEST) tests/kubernetes_py --long $(if $(ONLY),-k '$(ONLY)')

.PHONY: test-stores
test-stores: test-stores-py test-jms-sql ## the shared-directory and SQL stores, against real database servers

.PHONY: test-stores-py
test-stores-py: build-dev ## the Python part of test-stores
	$(PYTEST) tests/stores_py

.PHONY: test-jms-sql
test-jms-sql: build-dev ## the JMS part of test-stores
	$(PYTHON) tests/jms/run --against postgres --long --only XaTest TimeTest DurableTest TransactionTest Drill --rounds 1

.PHONY: test-stores-long
test-stores-long: build-dev ## the same under many faults, and the client suites against every store
	deploy/deps mysql
	if [ -x $(CACHE)/mysql/bin/mysqld ]; then MYSQL_SERVER=mysql $(CARGO) test --locked --workspace --test contract mysql; fi
	deploy/deps guest
	$(PYTEST) tests/stores_py --long
	for store in shared postgres mariadb journal $$(if [ -x $(CACHE)/mysql/bin/mysqld ]; then echo mysql; fi); do
	    $(PYTHON) tests/jms/run --against $$store --long
	done
	for store in shared postgres mariadb; do $(PYTEST) tests/stomp_py --store $$store --long; done

.PHONY: test-jca
test-jca: build-dev ## ActiveMQ's resource adapter with Spring and Bitronix, and SOAP over JMS
	$(PYTHON) tests/jca/run --against replicamq --rounds 3

.PHONY: test-jca-long
test-jca-long: build-dev ## its ledger through many master kills, and the same suite against ActiveMQ
	$(PYTHON) tests/jca/run --against replicamq --only LedgerTest --rounds 30
	$(PYTHON) tests/jca/run --against activemq

.PHONY: test-jms
test-jms: deps $(if $(filter-out activemq,$(AGAINST)),build-dev) ## Java programs with ActiveMQ's own client, against ActiveMQ (AGAINST=replicamq, memory, shared, postgres, mariadb, mysql or journal: ours; ONLY=class: its tests; ROUNDS=n: kills)
	@$(if $(filter mysql,$(AGAINST)),deploy/deps mysql)
	$(PYTHON) tests/jms/run --long $(if $(AGAINST),--against $(AGAINST)) $(if $(ONLY),--only $(ONLY)) $(if $(ROUNDS),--rounds $(ROUNDS))

.PHONY: test-scripts
test-scripts: build-dev ## scripts, systemd units, and the container cluster where Docker is usable
	$(PYTEST) tests/deploy_py --ignore tests/deploy_py/test_documents.py --ignore tests/deploy_py/test_released_rust.py
	$(PYTHON) -m pytest tests/benchmarks

.PHONY: test-containers
test-containers: build-dev ## the image and the Compose files; fails without Docker
	docker info >/dev/null
	deploy/deps first-tier
	deploy/deps python
	REPLICAMQ_TEST_ALL=1 $(PYTEST) --long $(wildcard $(patsubst %,tests/deploy_py/test_%.py,image compose*))

# Under emulation, the tests' binary is so slow that three nodes with TLS cannot keep a master.
.PHONY: test-systemd
test-systemd: dist ## the .deb, its upgrade and the installation guide under a real systemd, in an emulated guest (needs root)
	deploy/deps guest
	$(PYTEST) --long $(wildcard tests/deploy_py/test_systemd_*.py)

.PHONY: test-manual
test-manual: build-dev ## the commands and links in the documents
	$(PYTEST) tests/deploy_py/test_documents.py

.PHONY: test-deploy-long
test-deploy-long: build-dev ## test-scripts, test-manual and test-lanes with the slow tests, which include the stores in containers
	deploy/deps mysql
	$(PYTEST) tests/deploy_py --long --ignore tests/deploy_py/test_released_rust.py --ignore-glob '*/test_systemd_*.py'
	deploy/deps figures
	deploy/deps kubernetes
	$(PYTEST) tests/benchmarks --long
	$(PYTEST) tests/lanes --long

# Compiling mdBook must not count toward a test's timeout.
test-scripts test-deploy-long test-install: $(MDBOOK)
