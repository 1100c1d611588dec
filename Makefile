# `make` lists the main targets, and `make help-all` the others. This file has the shared variables, and deploy/make/ has the
# targets, one file per subject. docs/building.md explains the profiles and where RocksDB comes from.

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
# Python keeps its bytecode outside the checkout.
export PYTHONPYCACHEPREFIX := $(CACHE)/pycache
# Property tests draw the same cases in every run. `make test-long` passes a new seed.
export PROPTEST_RNG_SEED ?= 1
export PATH := $(CACHE)/tools/bin:$(PATH)
CARGO := deploy/with-rocksdb cargo
UNOPTIMIZED_TESTS := RUSTC_WRAPPER=$${RUSTC_WRAPPER-$(CURDIR)/tests/harness/rustc-wrapper}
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
# The commit of 0.5.0, from which a rolling upgrade starts.
LAST_RELEASE := 36b07246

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

# The targets that `make` lists, in this order. Keep them to fifteen.
MAIN_TARGETS := demo cluster-up cluster-status cluster-down compose-up compose-down clean
MAIN_TARGETS += deps build install package check test test-long help-all

include $(patsubst %,deploy/make/%.mk,build demo containers package lint tests faults benchmarks)

# In the help, `## TEXT` after a rule describes its target, `##= NAME: ## TEXT` a rule with many targets, and `##@ TEXT` is a heading.
##@ Help

.PHONY: help
help: ## list the main targets
	@awk -F ':.*## ' -v main='$(MAIN_TARGETS)' '
	    /^[a-z-]+:.*## / { text[$$1] = $$2 }
	    END { count = split(main, names, " "); for (i = 1; i <= count; i++) printf "  %-16s %s\n", names[i], text[names[i]] }
	' $(MAKEFILE_LIST)

.PHONY: help-all
help-all: ## list all other targets, by subject
	@awk -F ':.*## ' -v main=' $(MAIN_TARGETS) ' '
	    /^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" }
	    /^##= / { printf "  %-24s %s\n", substr($$1, 5), $$2 }
	    /^[a-z-]+:.*## / && !index(main, " " $$1 " ") { printf "  %-24s %s\n", $$1, $$2 }
	' $(filter-out Makefile,$(MAKEFILE_LIST)) Makefile
