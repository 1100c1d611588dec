##@ Demos and the local cluster

demo demo-network demo-standby cluster-up drill: BIN := $(or $(wildcard $(DEV_BIN)),$(DEMO_BIN))
demo cluster-up: DEPS = $(or $(filter shared postgres mariadb,$(patsubst journal,postgres,$(LOCAL_STORE))),demo)
demo-network demo-standby: DEPS = demo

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

.PHONY: drill
drill: cluster-up ## kill the local cluster's master ROUNDS times under load (SIGNAL=terminate: planned stops); fails on any loss
	@$(REPLICAMQ_BIN) drill kill-master --rounds $(or $(ROUNDS),10) --signal $(or $(SIGNAL),kill) --target local --local-dir $(CLUSTER)
	echo "The cluster is still running: 'make clean' stops and removes it"

.PHONY: clean
clean: ## stop the local clusters and remove them (the build in the cache stays: `cargo clean` removes that)
	@if [ -f $(CLUSTER)/cluster.env ]; then $(LOCAL_CLUSTER) stop $(CLUSTER); fi
	for group in $(CLUSTER)-{network,standby}/{west,east}; do if [ -f $$group/cluster.env ]; then $(LOCAL_CLUSTER) stop $$group; fi; done
	rm -rf $(CLUSTER) $(if $(CLUSTER),$(CLUSTER)-network $(CLUSTER)-standby)
