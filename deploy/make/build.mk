##@ Building

# Every target of this file that compiles the workspace is listed here, or depends on one that does.
build build-dev build-demo dist pgo reference: claim-build-directory

pgo: DEPS = pgo

.PHONY: deps
deps: ## install missing packages (DEPS=build, demo, shared, postgres, mariadb, mysql, kubernetes, guest, lint, first-tier, tests, figures, instructions, pgo, release, python or all)
	@echo "Checking dependencies"
	deploy/deps $(DEPS)

.PHONY: claim-build-directory
claim-build-directory: ## make cargo recompile the workspace's crates if another checkout built them last
	@deploy/build/claim-build-directory $(CARGO_TARGET_DIR)

.PHONY: build
build: ## build the optimized binary
	@$(CARGO) build --release --locked --package replicamq-server
	echo "Built $(RELEASE_BIN)"

# `--examples` enables the features that the tests need, so that they reuse the compiled dependencies.
.PHONY: build-dev
build-dev: ## build the partly optimized binary for the tests
	@$(CARGO) build --locked --workspace --bins --examples
	echo "Built $(DEV_BIN)"

.PHONY: build-demo
build-demo: ## build an unoptimized binary, which compiles fastest
	@$(CARGO) build --profile demo --locked --package replicamq-server
	echo "Built $(DEMO_BIN)"

.PHONY: dist
dist: $(filter pgo,$(MAKECMDGOALS)) ## build the self-contained binary that ships, with link-time optimization and any profile from `make pgo` (PGO=require or off)
	@deploy/dist build
	echo "Built $(DIST_BIN)"

.PHONY: pgo
pgo: deps ## build an instrumented binary and train it, for profile-guided optimization in `make dist`
	@deploy/dist train $(PYTHON) tests/benchmarks/train

.PHONY: reference
reference: ## regenerate docs/cli.md and docs/configuration.md from the code, and the tutorials from deploy/tutorials
	$(wildcard $(PYTHON)) deploy/tutorials/generate
	UPDATE_REFERENCE=1 $(CARGO) test --locked --workspace --bins reference::
