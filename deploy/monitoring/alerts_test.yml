# Each alert is silent at one time and fires at a later one. Run `promtool test rules alerts_test.yml`.

rule_files:
  - alerts.yml

tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="replicamq", instance="a"}', values: 1x30}
      - {series: 'up{job="replicamq", instance="b"}', values: 1x30}
      - {series: 'replicamq_master{job="replicamq", instance="a"}', values: 1x9 0x20}
      - {series: 'replicamq_master{job="replicamq", instance="b"}', values: 0x30}
    alert_rule_test:
      - {alertname: ReplicaMQNoMaster, eval_time: 9m}
      - alertname: ReplicaMQNoMaster
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: critical}
            exp_annotations:
              summary: "replicamq has no master, so clients are not served."
              description: "Run `replicamq status` on any node for the reason."
              runbook: "docs/troubleshooting.md#no-master"

  - interval: 1m
    input_series:
      - {series: 'up{job="replicamq", instance="a"}', values: 1x9 0x20}
      - {series: 'up{job="other", instance="a"}', values: 0x30}
    alert_rule_test:
      - {alertname: ReplicaMQNodeDown, eval_time: 11m}
      - alertname: ReplicaMQNodeDown
        eval_time: 13m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: warning}
            exp_annotations:
              summary: "a is down or stuck."
              description: "Start or restart the node. If it runs, check the scrape's address and login."
              runbook: "docs/monitoring.md#health-checks"

  - interval: 1m
    input_series:
      - {series: 'replicamq_ready{job="replicamq", instance="a"}', values: 0x30}
      - {series: 'replicamq_master{job="replicamq", instance="b"}', values: 1x30}
    alert_rule_test:
      - {alertname: ReplicaMQNodeNotReady, eval_time: 14m}
      - alertname: ReplicaMQNodeNotReady
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: warning}
            exp_annotations:
              summary: "a is not in sync."
              description: "Run `replicamq check` on the node for the reason."
              runbook: "docs/monitoring.md#health-checks"

  - interval: 1m
    input_series:
      - {series: 'up{job="replicamq", instance="a"}', values: 1x30}
      - {series: 'up{job="replicamq", instance="b"}', values: 1x30}
      - {series: 'replicamq_nodes_in_sync{job="replicamq", instance="a"}', values: 2x9 1x20}
      - {series: 'replicamq_store_info{job="replicamq", instance="a", store="sql"}', values: 1x30}
      - {series: 'up{job="replicamq-single", instance="c"}', values: 1x30}
      - {series: 'replicamq_nodes_in_sync{job="replicamq-single", instance="c"}', values: 1x30}
      - {series: 'replicamq_store_info{job="replicamq-single", instance="c", store="shared"}', values: 1x30}
    alert_rule_test:
      - {alertname: ReplicaMQNoStandby, eval_time: 14m}
      - alertname: ReplicaMQNoStandby
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: warning}
            exp_annotations:
              summary: "No standby can take over from a."
              description: "Start the other brokers, and check that all use the same shared_directory, or sql_url and sql_table_prefix."
              runbook: "docs/stores.md"

  - interval: 1m
    input_series:
      - {series: 'replicamq_nodes_in_sync{job="replicamq", instance="a"}', values: 3x9 2x20}
      - {series: 'replicamq_cluster_nodes{job="replicamq", instance="a"}', values: 3x30}
      - {series: 'replicamq_nodes_in_sync{job="alone", instance="a"}', values: 1x30}
      - {series: 'replicamq_cluster_nodes{job="alone", instance="a"}', values: 1x30}
    alert_rule_test:
      - {alertname: ReplicaMQNoSpareNode, eval_time: 14m}
      - alertname: ReplicaMQNoSpareNode
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: warning}
            exp_annotations:
              summary: "One more failure stops replicamq."
              description: "Bring the other nodes back before you stop or restart any node."
              runbook: "docs/monitoring.md#problems"

  - interval: 1m
    input_series:
      - {series: 'replicamq_replica_lag_seconds{job="replicamq", instance="a", replica="b"}', values: 0x9 60+60x20}
      - {series: 'replicamq_replica_in_sync{job="replicamq", instance="a", replica="b"}', values: 1x9 0x20}
    alert_rule_test:
      - {alertname: ReplicaMQReplicaLagging, eval_time: 11m}
      - alertname: ReplicaMQReplicaLagging
        eval_time: 13m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, replica: b, severity: warning}
            exp_annotations:
              summary: "b is behind the master."
              description: "Check the replica's disk and its network link to the master."
              runbook: "docs/troubleshooting.md#a-slow-or-hung-disk"

  - interval: 1m
    input_series:
      - {series: 'replicamq_store_rolled_back{job="replicamq", instance="a"}', values: 0x9 1x20}
    alert_rule_test:
      - {alertname: ReplicaMQStoreRolledBack, eval_time: 9m}
      - alertname: ReplicaMQStoreRolledBack
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: critical}
            exp_annotations:
              summary: "The database of a has lost committed transactions."
              description: "Confirmed messages may be missing. Replicate the database synchronously, and restart the brokers to clear this alert."
              runbook: "docs/sql.md#database-failover"

  - interval: 1m
    input_series:
      - {series: 'replicamq_zookeeper_connected{job="replicamq", instance="a"}', values: 1x9 0x20}
    alert_rule_test:
      - {alertname: ReplicaMQZooKeeperUnreachable, eval_time: 11m}
      - alertname: ReplicaMQZooKeeperUnreachable
        eval_time: 13m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: critical}
            exp_annotations:
              summary: "a cannot reach ZooKeeper, so it cannot be elected."
              description: "`replicamq status` on that node has the cause. Check that ZooKeeper runs and has a quorum."
              runbook: "docs/troubleshooting.md#zookeeper-is-down"

  - interval: 1m
    input_series:
      - {series: 'replicamq_elections_total{job="replicamq", instance="a"}', values: 0 1 2 3x17 4+1x10}
    alert_rule_test:
      - {alertname: ReplicaMQFrequentElections, eval_time: 15m}
      - alertname: ReplicaMQFrequentElections
        eval_time: 27m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: warning}
            exp_annotations:
              summary: "replicamq changes its master often."
              description: "`replicamq status` shows the causes. Check for overloaded machines, slow disks and packet loss."
              runbook: "docs/monitoring.md#elections"

  - interval: 1m
    input_series:
      - {series: 'replicamq_disk_free_bytes{job="replicamq", instance="a"}', values: 16x9 14x20}
      - {series: 'replicamq_disk_size_bytes{job="replicamq", instance="a"}', values: 100x30}
    alert_rule_test:
      - {alertname: ReplicaMQDiskLow, eval_time: 19m}
      - alertname: ReplicaMQDiskLow
        eval_time: 21m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: warning}
            exp_annotations:
              summary: "Less than 15 % of the disk of a is free."
              description: "Consume or purge messages, or enlarge the volume."
              runbook: "docs/limits.md#disk-space"

  - interval: 1m
    input_series:
      - {series: 'replicamq_disk_short{job="replicamq", instance="a"}', values: 0x9 1x20}
    alert_rule_test:
      - {alertname: ReplicaMQDiskFull, eval_time: 10m}
      - alertname: ReplicaMQDiskFull
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: critical}
            exp_annotations:
              summary: "a has no space for more messages."
              description: "Consume or purge messages, or free space. Never delete files in the data directory."
              runbook: "docs/troubleshooting.md#the-disk-is-full"

  - interval: 1m
    input_series:
      - {series: 'replicamq_store_usage_bytes{job="replicamq", instance="a"}', values: 89x9 91x20}
      - {series: 'replicamq_store_limit_bytes{job="replicamq", instance="a"}', values: 100x30}
      - {series: 'replicamq_store_usage_bytes{job="unlimited", instance="a"}', values: 5x30}
      - {series: 'replicamq_store_limit_bytes{job="unlimited", instance="a"}', values: 0x30}
    alert_rule_test:
      - {alertname: ReplicaMQStoreNearLimit, eval_time: 14m}
      - alertname: ReplicaMQStoreNearLimit
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: warning}
            exp_annotations:
              summary: "replicamq uses over 90 % of store_bytes_max."
              description: "Consume or purge messages, or raise the limit."
              runbook: "docs/limits.md#capacity"

  - interval: 1m
    input_series:
      - {series: 'replicamq_memory_usage_bytes{job="replicamq", instance="a"}', values: 89x9 91x20}
      - {series: 'replicamq_memory_limit_bytes{job="replicamq", instance="a"}', values: 100x30}
    alert_rule_test:
      - {alertname: ReplicaMQMemoryNearLimit, eval_time: 14m}
      - alertname: ReplicaMQMemoryNearLimit
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: info}
            exp_annotations:
              summary: "replicamq uses over 90 % of memory_bytes_max."
              description: "Find the slow consumers of non-persistent messages, or raise the limit."
              runbook: "docs/limits.md#non-persistent-messages"

  - interval: 1m
    input_series:
      - {series: 'replicamq_blocked_producers{job="replicamq", instance="a"}', values: 0x9 2x20}
      - {series: 'replicamq_destination_blocked_producers{job="replicamq", instance="a", kind="queue", destination="orders"}', values: 0x9 2x20}
      - {series: 'replicamq_blocked_producers{job="replicamq-2", instance="a"}', values: 0x9 2x20}
    alert_rule_test:
      - {alertname: ReplicaMQProducersBlocked, eval_time: 14m}
      - alertname: ReplicaMQProducersBlocked
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: replicamq, destination: orders, severity: warning}
            exp_annotations:
              summary: "Flow control blocks producers of replicamq that send to orders."
              description: "`replicamq status` names the producers and the limit."
              runbook: "docs/troubleshooting.md#a-queue-or-topic-is-full"
          - exp_labels: {job: replicamq-2, severity: warning}
            exp_annotations:
              summary: "Flow control blocks producers of replicamq-2."
              description: "`replicamq status` names the producers and the limit."
              runbook: "docs/troubleshooting.md#a-queue-or-topic-is-full"

  - interval: 1m
    input_series:
      - {series: 'replicamq_destination_messages{job="replicamq", instance="a", kind="queue", destination="orders"}', values: 5x30}
      - {series: 'replicamq_destination_consumers{job="replicamq", instance="a", kind="queue", destination="orders"}', values: 1x4 0x25}
      - {series: 'replicamq_destination_dead_letter_queue{job="replicamq", instance="a", kind="queue", destination="orders"}', values: 0x30}
      - {series: 'replicamq_destination_messages{job="replicamq", instance="a", kind="queue", destination="DLQ"}', values: 5x30}
      - {series: 'replicamq_destination_consumers{job="replicamq", instance="a", kind="queue", destination="DLQ"}', values: 1x4 0x25}
      - {series: 'replicamq_destination_dead_letter_queue{job="replicamq", instance="a", kind="queue", destination="DLQ"}', values: 1x30}
      - {series: 'replicamq_destination_messages{job="replicamq", instance="a", kind="queue", destination="ActiveMQ.MQTT.Session.a"}', values: 5x30}
      - {series: 'replicamq_destination_consumers{job="replicamq", instance="a", kind="queue", destination="ActiveMQ.MQTT.Session.a"}', values: 0x30}
      - {series: 'replicamq_destination_dead_letter_queue{job="replicamq", instance="a", kind="queue", destination="ActiveMQ.MQTT.Session.a"}', values: 0x30}
    alert_rule_test:
      - {alertname: ReplicaMQQueueWithoutConsumer, eval_time: 19m}
      - alertname: ReplicaMQQueueWithoutConsumer
        eval_time: 21m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, kind: queue, destination: orders, severity: warning}
            exp_annotations:
              summary: "Messages wait in orders, which has no consumer."
              description: "Start the consumer, or purge the queue."
              runbook: "docs/operations.md#why-a-destination-is-not-moving"

  - interval: 1m
    input_series:
      - {series: 'replicamq_destination_oldest_message_age_seconds{job="replicamq", instance="a", kind="queue", destination="orders"}', values: 0+60x30}
      - {series: 'replicamq_destination_consumers{job="replicamq", instance="a", kind="queue", destination="orders"}', values: 1x30}
      - {series: 'replicamq_destination_dead_letter_queue{job="replicamq", instance="a", kind="queue", destination="orders"}', values: 0x30}
    alert_rule_test:
      - {alertname: ReplicaMQOldMessages, eval_time: 20m}
      - alertname: ReplicaMQOldMessages
        eval_time: 22m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, kind: queue, destination: orders, severity: warning}
            exp_annotations:
              summary: "A message has waited in orders for over 15 minutes."
              description: "The queue's page in the console says why it is not moving."
              runbook: "docs/operations.md#why-a-destination-is-not-moving"

  - interval: 1m
    input_series:
      - {series: 'replicamq_dead_letters{job="replicamq", instance="a"}', values: 0x9 1x20}
      - {series: 'replicamq_destination_messages{job="replicamq", instance="a", kind="queue", destination="orders.DLQ"}', values: 0x9 1x20}
      - {series: 'replicamq_destination_dead_letter_queue{job="replicamq", instance="a", kind="queue", destination="orders.DLQ"}', values: 1x30}
      - {series: 'replicamq_destination_messages{job="replicamq", instance="a", kind="queue", destination="orders"}', values: 5x30}
      - {series: 'replicamq_destination_dead_letter_queue{job="replicamq", instance="a", kind="queue", destination="orders"}', values: 0x30}
      - {series: 'replicamq_dead_letters{job="replicamq-2", instance="a"}', values: 0x9 1x20}
    alert_rule_test:
      - {alertname: ReplicaMQDeadLetters, eval_time: 14m}
      - alertname: ReplicaMQDeadLetters
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: replicamq, destination: orders.DLQ, severity: warning}
            exp_annotations:
              summary: "Dead letters wait in orders.DLQ of replicamq."
              description: "The console groups them by cause. Retry or delete them."
              runbook: "docs/operations.md#dead-letters"
          - exp_labels: {job: replicamq-2, severity: warning}
            exp_annotations:
              summary: "Dead letters wait in a queue without metrics of replicamq-2."
              description: "The console groups them by cause. Retry or delete them."
              runbook: "docs/operations.md#dead-letters"

  - interval: 1m
    input_series:
      - {series: 'replicamq_login_failures_total{job="replicamq", instance="a", reason="denied"}', values: 0+1x10 30+20x19}
    alert_rule_test:
      - {alertname: ReplicaMQFailedLogins, eval_time: 10m}
      - alertname: ReplicaMQFailedLogins
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: warning}
            exp_annotations:
              summary: "Many logins to a fail."
              description: "The audit log names the users and their addresses."
              runbook: "docs/authentication.md#failed-logins"

  - interval: 1m
    input_series:
      - {series: 'replicamq_discarded_total{job="replicamq", instance="a", reason="rejected"}', values: 0x9 1x20}
      - {series: 'replicamq_discarded_total{job="replicamq", instance="a", reason="purged"}', values: 0+5x30}
    alert_rule_test:
      - {alertname: ReplicaMQMessagesDiscarded, eval_time: 9m}
      - alertname: ReplicaMQMessagesDiscarded
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: replicamq, reason: rejected, severity: warning}
            exp_annotations:
              summary: "replicamq discards messages (rejected)."
              description: "The master's log names the destination, and docs/monitoring.md explains the reason."
              runbook: "docs/monitoring.md#discarded-messages"

  # A broker restarts at 20 minutes, and has discarded messages by its first scrape.
  - interval: 1m
    input_series:
      - {series: 'replicamq_discarded_total{job="replicamq", instance="a", reason="failover"}', values: _x20 140x20}
      - {series: 'replicamq_start_time_seconds{job="replicamq", instance="a"}', values: _x20 1190x20}
    alert_rule_test:
      - alertname: ReplicaMQMessagesDiscarded
        eval_time: 22m
        exp_alerts:
          - exp_labels: {job: replicamq, reason: failover, severity: warning}
            exp_annotations:
              summary: "replicamq discards messages (failover)."
              description: "The master's log names the destination, and docs/monitoring.md explains the reason."
              runbook: "docs/monitoring.md#discarded-messages"
      - {alertname: ReplicaMQMessagesDiscarded, eval_time: 31m}

  - interval: 1m
    input_series:
      - {series: 'replicamq_commit_duration_seconds_bucket{job="replicamq", instance="a", le="0.1"}', values: 0+100x9 900x20}
      - {series: 'replicamq_commit_duration_seconds_bucket{job="replicamq", instance="a", le="1.0"}', values: 0+100x30}
      - {series: 'replicamq_commit_duration_seconds_bucket{job="replicamq", instance="a", le="+Inf"}', values: 0+100x30}
    alert_rule_test:
      - {alertname: ReplicaMQSlowCommits, eval_time: 19m}
      - alertname: ReplicaMQSlowCommits
        eval_time: 22m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: warning}
            exp_annotations:
              summary: "Commits of a are slow."
              description: "Compare the nodes' fsync times, and check the network between them."
              runbook: "docs/troubleshooting.md#a-slow-or-hung-disk"

  - interval: 1m
    input_series:
      - {series: 'replicamq_fsync_duration_seconds_bucket{job="replicamq", instance="a", le="0.1"}', values: 0+100x9 900x20}
      - {series: 'replicamq_fsync_duration_seconds_bucket{job="replicamq", instance="a", le="1.0"}', values: 0+100x30}
      - {series: 'replicamq_fsync_duration_seconds_bucket{job="replicamq", instance="a", le="+Inf"}', values: 0+100x30}
    alert_rule_test:
      - {alertname: ReplicaMQSlowDisk, eval_time: 19m}
      - alertname: ReplicaMQSlowDisk
        eval_time: 22m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: warning}
            exp_annotations:
              summary: "The disk of a syncs slowly."
              description: "Check the disk's health and its other users."
              runbook: "docs/troubleshooting.md#a-slow-or-hung-disk"

  - interval: 1m
    input_series:
      - {series: 'replicamq_node_thread_busy_seconds_total{job="replicamq", instance="a"}', values: 0+54x20}
      - {series: 'replicamq_node_thread_busy_seconds_total{job="replicamq", instance="b"}', values: 0+42x20}
    alert_rule_test:
      - {alertname: ReplicaMQNodeThreadBusy, eval_time: 5m}
      - alertname: ReplicaMQNodeThreadBusy
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, severity: warning}
            exp_annotations:
              summary: "The node's thread of a is busy 90% of the time."
              description: "Near 100%, all clients slow down. Find the busiest clients with `replicamq connection list`."
              runbook: "docs/limits.md#cpu-cores"

  - interval: 1m
    input_series:
      - {series: 'replicamq_network_failing_addresses{job="replicamq", instance="a"}', values: 0x9 1x20}
      - {series: 'replicamq_network_stalled_messages{job="replicamq", instance="a"}', values: 0x9 40x20}
    alert_rule_test:
      - {alertname: ReplicaMQBridgeDown, eval_time: 14m}
      - alertname: ReplicaMQBridgeDown
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: warning}
            exp_annotations:
              summary: "A network connector of replicamq has no bridge."
              description: "`replicamq network list` shows the address and the reason."
              runbook: "docs/networks.md#problems"
      - {alertname: ReplicaMQForwardingStalled, eval_time: 14m}
      - alertname: ReplicaMQForwardingStalled
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: warning}
            exp_annotations:
              summary: "replicamq cannot forward messages to another broker."
              description: "That broker is disconnected or refuses them. `replicamq network list` shows which."
              runbook: "docs/networks.md#a-full-or-forbidden-destination"

  - interval: 1m
    input_series:
      - {series: 'replicamq_node_problem{job="replicamq", instance="a", code="slow_disk", node="b"}', values: 1x3 stale}
      - {series: 'replicamq_problem{job="replicamq", instance="a", code="dead_letters"}', values: 1x9}
      - {series: 'replicamq_problem{job="replicamq", instance="a", code="sites_differ"}', values: 1x3 stale}
    alert_rule_test:
      - {alertname: ReplicaMQImpaired, eval_time: 5m}
      - alertname: ReplicaMQImpaired
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: replicamq, code: slow_disk, node: b, severity: warning}
            exp_annotations:
              summary: "b of replicamq reports slow_disk."
              description: "`replicamq status` and the console show the remedy."
              runbook: "docs/monitoring.md#problems"
          - exp_labels: {job: replicamq, code: sites_differ, severity: warning}
            exp_annotations:
              summary: "replicamq reports sites_differ."
              description: "`replicamq status` and the console show the remedy."
              runbook: "docs/monitoring.md#problems"

  - interval: 1m
    input_series:
      - {series: 'replicamq_node_problem{job="replicamq", instance="a", code="peer_unreachable", node="b"}', values: 1x3 stale}
    alert_rule_test:
      - {alertname: ReplicaMQNodesCannotConnect, eval_time: 5m}
      - alertname: ReplicaMQNodesCannotConnect
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: replicamq, node: b, severity: warning}
            exp_annotations:
              summary: "b of replicamq cannot reach another node, so the next failover may fail."
              description: "`replicamq status` names the nodes, the address and the cause."
              runbook: "docs/troubleshooting.md#nodes-cannot-reach-each-other"

  - interval: 1m
    input_series:
      - {series: 'replicamq_node_problem{job="replicamq", instance="a", code="duplicate_node_name", node="b"}', values: 1x3 stale}
    alert_rule_test:
      - {alertname: ReplicaMQDuplicateNodeName, eval_time: 5m}
      - alertname: ReplicaMQDuplicateNodeName
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: replicamq, node: b, severity: warning}
            exp_annotations:
              summary: "b of replicamq has found a foreign process that uses a node's name."
              description: "`replicamq status` has its address. Check that process's zk_path and security_token."
              runbook: "docs/troubleshooting.md#another-process-uses-a-nodes-name"

  - interval: 1m
    input_series:
      - {series: 'replicamq_node_problem{job="replicamq", instance="a", code="slow_zookeeper", node="b"}', values: 1x3 stale}
    alert_rule_test:
      - {alertname: ReplicaMQSlowZooKeeper, eval_time: 5m}
      - alertname: ReplicaMQSlowZooKeeper
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: replicamq, node: b, severity: warning}
            exp_annotations:
              summary: "ZooKeeper is slow for b, which delays the elections of replicamq."
              description: "Check ZooKeeper's disk and load, and the network to it."
              runbook: "docs/failover.md#a-slow-zookeeper"

  - interval: 1m
    input_series:
      - {series: 'replicamq_problem{job="replicamq", instance="a", code="restore_incomplete"}', values: 1x3 stale}
    alert_rule_test:
      - {alertname: ReplicaMQRestoreIncomplete, eval_time: 5m}
      - alertname: ReplicaMQRestoreIncomplete
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: critical}
            exp_annotations:
              summary: "replicamq was restored from a backup, and takes no clients until it has more nodes."
              description: "Add the other nodes with `replicamq cluster add`. `replicamq status` shows how many are needed."
              runbook: "docs/backup.md#restoring"

  - interval: 1m
    input_series:
      - {series: 'replicamq_node_problem{job="replicamq", instance="a", code="store_damaged", node="b"}', values: 1x3 stale}
    alert_rule_test:
      - {alertname: ReplicaMQStoreDamaged, eval_time: 5m}
      - alertname: ReplicaMQStoreDamaged
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: replicamq, node: b, severity: warning}
            exp_annotations:
              summary: "b of replicamq has a damaged store."
              description: "Keep the other nodes running until it is repaired."
              runbook: "docs/troubleshooting.md#a-damaged-store"

  - interval: 1m
    input_series:
      - {series: 'replicamq_node_problem{job="replicamq", instance="a", code="store_repaired", node="b"}', values: 1x3 stale}
    alert_rule_test:
      - {alertname: ReplicaMQStoreRepaired, eval_time: 5m}
      - alertname: ReplicaMQStoreRepaired
        eval_time: 3m
        exp_alerts:
          - exp_labels: {job: replicamq, node: b, severity: warning}
            exp_annotations:
              summary: "b of replicamq has repaired corrupt data in the last 24 hours."
              description: "Check its disk."
              runbook: "docs/troubleshooting.md#a-damaged-store"

  # The certificate has 30 days left, then 10, then none, and is then renewed.
  - interval: 1m
    input_series:
      - {series: 'replicamq_certificate_expiry_timestamp_seconds{job="replicamq", instance="a", certificate="server"}', values: 2592000x9 864000x9 0x9 2592000x9}
    alert_rule_test:
      - {alertname: ReplicaMQCertificateExpiring, eval_time: 9m}
      - {alertname: ReplicaMQCertificateExpiring, eval_time: 27m}
      - alertname: ReplicaMQCertificateExpiring
        eval_time: 17m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, certificate: server, severity: warning}
            exp_annotations:
              summary: "The server certificate of a expires within 14 days."
              description: "Renew it."
              runbook: "docs/securing-a-cluster.md#renew-the-certificates"
      - {alertname: ReplicaMQCertificateExpiryImminent, eval_time: 17m}
      - {alertname: ReplicaMQCertificateExpiryImminent, eval_time: 32m}
      - alertname: ReplicaMQCertificateExpiryImminent
        eval_time: 27m
        exp_alerts:
          - exp_labels: {job: replicamq, instance: a, certificate: server, severity: critical}
            exp_annotations:
              summary: "The server certificate of a has expired, or will within 2 days."
              description: "Renew it, or new TLS connections will fail."
              runbook: "docs/securing-a-cluster.md#renew-the-certificates"

  # A backlog outlasts a failover.
  - interval: 1m
    input_series:
      - {series: 'replicamq_durable_subscription_messages{job="replicamq", instance="a", client_id="billing", subscription="invoices"}', values: 20000x9 stale}
      - {series: 'replicamq_durable_subscription_messages{job="replicamq", instance="b", client_id="billing", subscription="invoices"}', values: _x10 20000x9 5x5}
    alert_rule_test:
      - {alertname: ReplicaMQDurableBacklog, eval_time: 14m}
      - {alertname: ReplicaMQDurableBacklog, eval_time: 22m}
      - alertname: ReplicaMQDurableBacklog
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: replicamq, client_id: billing, subscription: invoices, severity: warning}
            exp_annotations:
              summary: "Over 10,000 messages wait for the subscription invoices."
              description: "Start its consumer, or run `replicamq durable purge` or `replicamq durable delete`."
              runbook: "docs/operations.md#durable-subscriptions"

  # Node a serves a backup and restarts. Node b serves the next one after 27 hours. Another cluster takes none.
  - interval: 1m
    input_series:
      - {series: 'replicamq_last_backup_timestamp_seconds{job="replicamq", instance="a"}', values: 60x9 0x1630}
      - {series: 'replicamq_last_backup_timestamp_seconds{job="replicamq", instance="b"}', values: 0x1619 97200x20}
      - {series: 'replicamq_last_backup_timestamp_seconds{job="other", instance="a"}', values: 0x1640}
    alert_rule_test:
      - {alertname: ReplicaMQBackupOverdue, eval_time: 25h}
      - {alertname: ReplicaMQBackupOverdue, eval_time: 27h5m}
      - alertname: ReplicaMQBackupOverdue
        eval_time: 26h30m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: warning}
            exp_annotations:
              summary: "The last backup of replicamq is over 26 hours old."
              description: "Check the job that runs `replicamq backup`."
              runbook: "docs/backup.md#taking-a-backup"

  # Problems count once for a cluster.
  - interval: 1m
    input_series:
      - {series: 'replicamq_problems{job="replicamq", instance="a", level="critical"}', values: 0x9 1x9 0x20}
      - {series: 'replicamq_problems{job="replicamq", instance="b", level="critical"}', values: 0x9 1x9 0x20}
      - {series: 'replicamq_problems{job="replicamq", instance="a", level="warning"}', values: 2x40}
    alert_rule_test:
      - {alertname: ReplicaMQCriticalProblem, eval_time: 14m}
      - {alertname: ReplicaMQCriticalProblem, eval_time: 22m}
      - alertname: ReplicaMQCriticalProblem
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: critical}
            exp_annotations:
              summary: "replicamq reports a critical problem."
              description: "`replicamq status` and the console show it with its remedy."
              runbook: "docs/monitoring.md#problems"
      - {alertname: ReplicaMQLastingProblem, eval_time: 29m}
      - alertname: ReplicaMQLastingProblem
        eval_time: 31m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: warning}
            exp_annotations:
              summary: "replicamq has reported warnings for 30 minutes."
              description: "`replicamq status` and the console show them with their remedies."
              runbook: "docs/monitoring.md#problems"

  - interval: 1m
    input_series:
      - {series: 'replicamq_site_master{job="replicamq", instance="a"}', values: 1x9 0x90}
      - {series: 'replicamq_site_role{job="replicamq", instance="a", role="standby"}', values: 1x99}
    alert_rule_test:
      - {alertname: ReplicaMQSiteWithoutMaster, eval_time: 11m}
      - alertname: ReplicaMQSiteWithoutMaster
        eval_time: 13m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: warning}
            exp_annotations:
              summary: "The standby site replicamq has no master, so it cannot replicate or be promoted."
              description: "Run `replicamq status` on any of its nodes for the reason."
              runbook: "docs/troubleshooting.md#no-master"

  - interval: 1m
    input_series:
      - {series: 'replicamq_site_connected{job="replicamq", instance="a"}', values: 1x9 0x90}
    alert_rule_test:
      - {alertname: ReplicaMQSiteDisconnected, eval_time: 11m}
      - alertname: ReplicaMQSiteDisconnected
        eval_time: 13m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: warning}
            exp_annotations:
              summary: "replicamq has no connection to its other site."
              description: "`replicamq site status` shows the reason. If that site is gone for good, run `replicamq site detach`."
              runbook: "docs/standby-site.md#monitor"

  - interval: 1m
    input_series:
      - {series: 'replicamq_site_lag_seconds{job="replicamq", instance="a"}', values: 30x9 31x90}
    alert_rule_test:
      - {alertname: ReplicaMQSiteLagging, eval_time: 11m}
      - alertname: ReplicaMQSiteLagging
        eval_time: 13m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: warning}
            exp_annotations:
              summary: "replicamq reports that the standby site is over 30 seconds behind."
              description: "A forced promotion would lose the changes of that time. Check the link, and the disks of the standby site."
              runbook: "docs/standby-site.md#monitor"

  - interval: 1m
    input_series:
      - {series: 'replicamq_site_blocked{job="replicamq", instance="a"}', values: 0x9 1x90}
    alert_rule_test:
      - {alertname: ReplicaMQSiteBlocked, eval_time: 10m}
      - alertname: ReplicaMQSiteBlocked
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: critical}
            exp_annotations:
              summary: "Replication between replicamq and its other site waits for an operator."
              description: "`replicamq site status` shows the cause. The standby site may hold the only good copy of the data."
              runbook: "docs/disaster-recovery.md"

  - interval: 1m
    input_series:
      - {series: 'replicamq_site_promotable{job="replicamq", instance="a"}', values: 1x9 0x90}
    alert_rule_test:
      - {alertname: ReplicaMQSiteNotPromotable, eval_time: 39m}
      - alertname: ReplicaMQSiteNotPromotable
        eval_time: 41m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: warning}
            exp_annotations:
              summary: "The standby site replicamq has no complete copy."
              description: "`replicamq site status` shows the progress of its first snapshot."
              runbook: "docs/standby-site.md#monitor"

  # A standby site is promoted and does not serve. A replica that missed the promotion must not silence the alert.
  - interval: 1m
    input_series:
      - {series: 'up{job="replicamq", instance="a"}', values: 1x30}
      - {series: 'replicamq_master{job="replicamq", instance="a"}', values: 0x30}
      - {series: 'replicamq_site_role{job="replicamq", instance="a", role="standby"}', values: 1x9 0x20}
      - {series: 'replicamq_site_role{job="replicamq", instance="b", role="standby"}', values: 1x30}
    alert_rule_test:
      - {alertname: ReplicaMQNoMaster, eval_time: 9m}
      - alertname: ReplicaMQNoMaster
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: replicamq, severity: critical}
            exp_annotations:
              summary: "replicamq has no master, so clients are not served."
              description: "Run `replicamq status` on any node for the reason."
              runbook: "docs/troubleshooting.md#no-master"
