##@ Lints

# Every target of this file that compiles the workspace is listed here, or depends on one that does.
check clippy clippy-minimal docs test-rust-api: claim-build-directory

check: DEPS = lint

.PHONY: check
check: deps lint ## lint and the fast tests
	$(UNOPTIMIZED_TESTS) $(CARGO) test --locked --workspace --lib --bins --test tidy

# These are the variables that `cargo clippy` sets. With them, rustdoc also reuses clippy's check of the workspace's crates.
.PHONY: test-rust-api
test-rust-api: ## rustdoc's lints, and the embedding API of the last release
	export RUSTC_WORKSPACE_WRAPPER=$$(rustc --print sysroot)/bin/clippy-driver
	export CLIPPY_ARGS=-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__
	$(PYTEST) tests/deploy_py/test_released_rust.py

.PHONY: lint
lint: lint-quick clippy ## rustfmt, ruff, mypy, shellcheck and clippy

.PHONY: lint-quick
lint-quick: ## rustfmt, ruff, mypy and shellcheck
	cargo fmt --all --check
	$(PYTHON) tests/lint/run.py

.PHONY: clippy
clippy: ## clippy, warnings denied
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings

# Its dependencies have other features, so it shares nothing with the other checks.
.PHONY: clippy-minimal
clippy-minimal: ## clippy on the library without its optional stores
	$(CARGO) clippy --locked --package replicamq --no-default-features -- -D warnings

# `--examples` enables the features that the tests need, so that rustdoc reuses clippy's check of the dependencies.
.PHONY: docs
docs: ## the crates' documentation, warnings denied
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --locked --workspace --no-deps --lib --examples

$(DENY):
	@deploy/build/rust-tool $(@D:/bin=) cargo-deny $(CARGO_DENY)

.PHONY: deny
deny: $(DENY) ## licences, sources, bans and, where the advisory database can be fetched, advisories
	@if $(DENY) fetch db; then
	    $(DENY) --locked check
	else
	    echo "NOT CHECKED: advisories. Their database could not be fetched from here; bans, licences and sources are checked."
	    $(DENY) --locked check bans licenses sources
	fi
