##@ Simulation and fault injection

# Every target of this file that compiles the workspace is listed here, or depends on one that does.
sim sim-resize sim-repair sim-jms sim-progress sim-history sim-ordered sim-network sim-sites disk model: claim-build-directory

nemesis soak: BIN = $(RELEASE_BIN)
soak: DEPS = tests

.PHONY: sim
sim: ## simulate a cluster under faults: SEEDS=n [FROM=m] runs many seeds, SEED=17 [LINES=n] prints one
	@cargo sim --locked -- --exact every_seed_keeps_the_promises

.PHONY: sim-resize
sim-resize: ## simulate a cluster that grows and shrinks under faults, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_keeps_the_promises_while_the_size_changes

.PHONY: sim-repair
sim-repair: ## simulate a cluster with damaged stores and nodes that never return, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_repairs_the_cluster_from_one_intact_store

.PHONY: sim-jms
sim-jms: ## simulate a cluster whose consumers behave like ActiveMQ's Java client, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_removes_only_what_java_clients_finished

.PHONY: sim-progress
sim-progress: ## simulate busy Java applications with shared connections and XA, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_lets_busy_java_applications_recover

.PHONY: sim-history
sim-history: ## simulate a cluster whose destinations keep their history, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_keeps_each_finished_copy_in_history

.PHONY: sim-ordered
sim-ordered: ## simulate queues with ordered groups, redelivery delays and XA, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_delivers_each_group_in_order

.PHONY: sim-network
sim-network: ## simulate a network of two or three clusters under faults, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_of_a_network_consumes_each_message_once

.PHONY: sim-sites
sim-sites: ## simulate a primary and its standby site under faults, with the same variables as sim
	@cargo sim --locked -- --exact every_seed_of_two_sites_keeps_the_invariants

.PHONY: disk
disk: ## crash the log on a simulated disk: SEEDS=n [FROM=m] runs many seeds, SEED=17 prints one
	@cargo test --profile sim --locked --package replicamq-simulation --test disk -- --exact every_seed_keeps_the_promises --nocapture

.PHONY: model
model: ## model-check a small cluster: TIMEOUTS=n CRASHES=n PROPOSALS=n BREAKS=n
	cargo test --profile sim --locked --package replicamq-simulation --test model -- --nocapture

.PHONY: nemesis
nemesis: deps build ## inject faults into real processes for MINUTES=n (default: each kind once); SEED=n, FAULT=kind, REPORT=file
	@SEED=$(or $(SEED),$$RANDOM$$RANDOM) REPORT=$(abspath $(REPORT)) $(CARGO) test --locked --workspace --test nemesis -- --exact --nocapture \
	    every_fault_in_an_order_of_chance_costs_nothing_that_was_acknowledged

.PHONY: soak
soak: deps build ## all protocols, connection churn and failovers for MINUTES=n (30); memory, descriptors and disk must level off (SOAK="--help": options)
	@$(PYTHON) tests/soak/run --minutes $(or $(MINUTES),30) $(SOAK)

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
