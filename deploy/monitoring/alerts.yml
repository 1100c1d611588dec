# Alert rules for ReplicaMQ. They assume one job for each cluster, with a name that begins with "replicamq".
# Each `runbook` is a page of the manual, which the packages install in share/doc/replicamq.
# After a change, run `promtool test rules alerts_test.yml`.

groups:
  - name: replicamq
    rules:
      - alert: ReplicaMQNoMaster
        expr: >-
          count by (job) (up{job=~"replicamq.*"}) unless on (job) (replicamq_master == 1)
          unless on (job) (min by (job) (replicamq_site_role{role="standby"}) == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no master, so clients are not served."
          description: "Run `replicamq status` on any node for the reason."
          runbook: "docs/troubleshooting.md#no-master"

      - alert: ReplicaMQNodeDown
        expr: up{job=~"replicamq.*"} == 0 or replicamq_live == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is down or stuck."
          description: "Start or restart the node. If it runs, check the scrape's address and login."
          runbook: "docs/monitoring.md#health-checks"

      - alert: ReplicaMQNodeNotReady
        expr: replicamq_ready == 0 and on (job) (replicamq_master == 1 or replicamq_site_master == 1)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not in sync."
          description: "Run `replicamq check` on the node for the reason."
          runbook: "docs/monitoring.md#health-checks"

      - alert: ReplicaMQNoSpareNode
        expr: replicamq_nodes_in_sync <= floor(replicamq_cluster_nodes / 2) + 1 and replicamq_cluster_nodes > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One more failure stops {{ $labels.job }}."
          description: "Bring the other nodes back before you stop or restart any node."
          runbook: "docs/monitoring.md#problems"

      - alert: ReplicaMQNoStandby
        expr: >-
          replicamq_nodes_in_sync == 1
          and on (job, instance) replicamq_store_info{store=~"shared|sql"}
          and on (job) (count by (job) (up{job=~"replicamq.*"}) > 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No standby can take over from {{ $labels.instance }}."
          description: "Start the other brokers, and check that all use the same shared_directory, or sql_url and sql_table_prefix."
          runbook: "docs/stores.md"

      - alert: ReplicaMQStoreRolledBack
        expr: replicamq_store_rolled_back == 1
        labels: {severity: critical}
        annotations:
          summary: "The database of {{ $labels.instance }} has lost committed transactions."
          description: "Confirmed messages may be missing. Replicate the database synchronously, and restart the brokers to clear this alert."
          runbook: "docs/sql.md#database-failover"

      - alert: ReplicaMQReplicaLagging
        expr: replicamq_replica_lag_seconds > 30 and replicamq_replica_in_sync == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.replica }} is behind the master."
          description: "Check the replica's disk and its network link to the master."
          runbook: "docs/troubleshooting.md#a-slow-or-hung-disk"

      - alert: ReplicaMQZooKeeperUnreachable
        expr: replicamq_zookeeper_connected == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach ZooKeeper, so it cannot be elected."
          description: "`replicamq status` on that node has the cause. Check that ZooKeeper runs and has a quorum."
          runbook: "docs/troubleshooting.md#zookeeper-is-down"

      - alert: ReplicaMQFrequentElections
        expr: max by (job) (increase(replicamq_elections_total[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} changes its master often."
          description: "`replicamq status` shows the causes. Check for overloaded machines, slow disks and packet loss."
          runbook: "docs/monitoring.md#elections"

      - alert: ReplicaMQDiskLow
        expr: replicamq_disk_free_bytes / replicamq_disk_size_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Less than 15 % of the disk of {{ $labels.instance }} is free."
          description: "Consume or purge messages, or enlarge the volume."
          runbook: "docs/limits.md#disk-space"

      - alert: ReplicaMQDiskFull
        expr: replicamq_disk_short == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no space for more messages."
          description: "Consume or purge messages, or free space. Never delete files in the data directory."
          runbook: "docs/troubleshooting.md#the-disk-is-full"

      - alert: ReplicaMQStoreNearLimit
        expr: replicamq_store_usage_bytes / (replicamq_store_limit_bytes > 0) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} uses over 90 % of store_bytes_max."
          description: "Consume or purge messages, or raise the limit."
          runbook: "docs/limits.md#capacity"

      - alert: ReplicaMQMemoryNearLimit
        expr: replicamq_memory_usage_bytes / (replicamq_memory_limit_bytes > 0) > 0.9
        for: 5m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }} uses over 90 % of memory_bytes_max."
          description: "Find the slow consumers of non-persistent messages, or raise the limit."
          runbook: "docs/limits.md#non-persistent-messages"

      - alert: ReplicaMQProducersBlocked
        expr: >-
          max by (job, destination) (replicamq_destination_blocked_producers > 0)
          or max by (job) (replicamq_blocked_producers > 0) unless on (job) (replicamq_destination_blocked_producers > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Flow control blocks producers of {{ $labels.job }}{{ with $labels.destination }} that send to {{ . }}{{ end }}."
          description: "`replicamq status` names the producers and the limit."
          runbook: "docs/troubleshooting.md#a-queue-or-topic-is-full"

      - alert: ReplicaMQQueueWithoutConsumer
        expr: >-
          replicamq_destination_messages{kind="queue", destination!~"ActiveMQ[.]MQTT[.]Session[.].*"} > 0
          and replicamq_destination_consumers == 0
          and replicamq_destination_dead_letter_queue == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Messages wait in {{ $labels.destination }}, which has no consumer."
          description: "Start the consumer, or purge the queue."
          runbook: "docs/operations.md#why-a-destination-is-not-moving"

      - alert: ReplicaMQOldMessages
        expr: >-
          replicamq_destination_oldest_message_age_seconds{kind="queue"} > 900
          and replicamq_destination_consumers > 0
          and replicamq_destination_dead_letter_queue == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A message has waited in {{ $labels.destination }} for over 15 minutes."
          description: "The queue's page in the console says why it is not moving."
          runbook: "docs/operations.md#why-a-destination-is-not-moving"

      - alert: ReplicaMQDeadLetters
        expr: >-
          max by (job, destination) (replicamq_destination_messages > 0 and replicamq_destination_dead_letter_queue == 1)
          or max by (job) (replicamq_dead_letters > 0)
          unless on (job) (replicamq_destination_messages > 0 and replicamq_destination_dead_letter_queue == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Dead letters wait in {{ or $labels.destination \"a queue without metrics\" }} of {{ $labels.job }}."
          description: "The console groups them by cause. Retry or delete them."
          runbook: "docs/operations.md#dead-letters"

      - alert: ReplicaMQFailedLogins
        expr: sum by (job, instance) (increase(replicamq_login_failures_total[10m])) > 50
        labels: {severity: warning}
        annotations:
          summary: "Many logins to {{ $labels.instance }} fail."
          description: "The audit log names the users and their addresses."
          runbook: "docs/authentication.md#failed-logins"

      - alert: ReplicaMQMessagesDiscarded
        # `increase` misses what a process has discarded before its first scrape.
        expr: >-
          sum by (job, reason) (
          increase(replicamq_discarded_total{reason=~"expired|rejected|slow_subscriber|temporary_gone|producer_gone|refused|failover|too_large|lost|body_lost"}[10m]) > 0
          or replicamq_discarded_total{reason=~"expired|rejected|slow_subscriber|temporary_gone|producer_gone|refused|failover|too_large|lost|body_lost"} > 0
          and on (job, instance) time() - replicamq_start_time_seconds < 600)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} discards messages ({{ $labels.reason }})."
          description: "The master's log names the destination, and docs/monitoring.md explains the reason."
          runbook: "docs/monitoring.md#discarded-messages"

      - alert: ReplicaMQBridgeDown
        expr: max by (job) (replicamq_network_failing_addresses) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A network connector of {{ $labels.job }} has no bridge."
          description: "`replicamq network list` shows the address and the reason."
          runbook: "docs/networks.md#problems"

      - alert: ReplicaMQForwardingStalled
        expr: max by (job) (replicamq_network_stalled_messages) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} cannot forward messages to another broker."
          description: "That broker is disconnected or refuses them. `replicamq network list` shows which."
          runbook: "docs/networks.md#a-full-or-forbidden-destination"

      - alert: ReplicaMQSiteWithoutMaster
        expr: max by (job) (replicamq_site_master) == 0 and min by (job) (replicamq_site_role{role="standby"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The standby site {{ $labels.job }} has no master, so it cannot replicate or be promoted."
          description: "Run `replicamq status` on any of its nodes for the reason."
          runbook: "docs/troubleshooting.md#no-master"

      - alert: ReplicaMQSiteDisconnected
        expr: max by (job) (replicamq_site_connected) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has no connection to its other site."
          description: "`replicamq site status` shows the reason. If that site is gone for good, run `replicamq site detach`."
          runbook: "docs/standby-site.md#monitor"

      - alert: ReplicaMQSiteLagging
        expr: max by (job) (replicamq_site_lag_seconds) > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} reports that the standby site is over 30 seconds behind."
          description: "A forced promotion would lose the changes of that time. Check the link, and the disks of the standby site."
          runbook: "docs/standby-site.md#monitor"

      - alert: ReplicaMQSiteBlocked
        expr: max by (job) (replicamq_site_blocked) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Replication between {{ $labels.job }} and its other site waits for an operator."
          description: "`replicamq site status` shows the cause. The standby site may hold the only good copy of the data."
          runbook: "docs/disaster-recovery.md"

      - alert: ReplicaMQSiteNotPromotable
        expr: max by (job) (replicamq_site_promotable) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The standby site {{ $labels.job }} has no complete copy."
          description: "`replicamq site status` shows the progress of its first snapshot."
          runbook: "docs/standby-site.md#monitor"

      - alert: ReplicaMQSlowCommits
        expr: histogram_quantile(0.99, rate(replicamq_commit_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Commits of {{ $labels.instance }} are slow."
          description: "Compare the nodes' fsync times, and check the network between them."
          runbook: "docs/troubleshooting.md#a-slow-or-hung-disk"

      - alert: ReplicaMQSlowDisk
        expr: histogram_quantile(0.99, rate(replicamq_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} syncs slowly."
          description: "Check the disk's health and its other users."
          runbook: "docs/troubleshooting.md#a-slow-or-hung-disk"

      - alert: ReplicaMQNodeThreadBusy
        expr: rate(replicamq_node_thread_busy_seconds_total[5m]) > 0.75
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The node's thread of {{ $labels.instance }} is busy {{ $value | humanizePercentage }} of the time."
          description: "Near 100%, all clients slow down. Find the busiest clients with `replicamq connection list`."
          runbook: "docs/limits.md#cpu-cores"

      - alert: ReplicaMQCertificateExpiring
        expr: replicamq_certificate_expiry_timestamp_seconds - time() < 14 * 86400 >= 2 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within 14 days."
          description: "Renew it."
          runbook: "docs/securing-a-cluster.md#renew-the-certificates"

      - alert: ReplicaMQCertificateExpiryImminent
        expr: replicamq_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} has expired, or will within 2 days."
          description: "Renew it, or new TLS connections will fail."
          runbook: "docs/securing-a-cluster.md#renew-the-certificates"

      - alert: ReplicaMQDurableBacklog
        expr: max by (job, client_id, subscription) (replicamq_durable_subscription_messages) > 10000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Over 10,000 messages wait for the subscription {{ $labels.subscription }}."
          description: "Start its consumer, or run `replicamq durable purge` or `replicamq durable delete`."
          runbook: "docs/operations.md#durable-subscriptions"

      # Only the process that served a backup knows its time, so the range covers restarts.
      - alert: ReplicaMQBackupOverdue
        expr: time() - (max by (job) (max_over_time(replicamq_last_backup_timestamp_seconds[15d])) > 0) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.job }} is over 26 hours old."
          description: "Check the job that runs `replicamq backup`."
          runbook: "docs/backup.md#taking-a-backup"

      - alert: ReplicaMQNodesCannotConnect
        expr: max by (job, node) (replicamq_node_problem{code="peer_unreachable"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} cannot reach another node, so the next failover may fail."
          description: "`replicamq status` names the nodes, the address and the cause."
          runbook: "docs/troubleshooting.md#nodes-cannot-reach-each-other"

      - alert: ReplicaMQDuplicateNodeName
        expr: max by (job, node) (replicamq_node_problem{code="duplicate_node_name"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} has found a foreign process that uses a node's name."
          description: "`replicamq status` has its address. Check that process's zk_path and security_token."
          runbook: "docs/troubleshooting.md#another-process-uses-a-nodes-name"

      - alert: ReplicaMQSlowZooKeeper
        expr: max by (job, node) (replicamq_node_problem{code="slow_zookeeper"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "ZooKeeper is slow for {{ $labels.node }}, which delays the elections of {{ $labels.job }}."
          description: "Check ZooKeeper's disk and load, and the network to it."
          runbook: "docs/failover.md#a-slow-zookeeper"

      - alert: ReplicaMQRestoreIncomplete
        expr: max by (job) (replicamq_problem{code="restore_incomplete"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} was restored from a backup, and takes no clients until it has more nodes."
          description: "Add the other nodes with `replicamq cluster add`. `replicamq status` shows how many are needed."
          runbook: "docs/backup.md#restoring"

      - alert: ReplicaMQStoreDamaged
        expr: max by (job, node) (replicamq_node_problem{code="store_damaged"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} has a damaged store."
          description: "Keep the other nodes running until it is repaired."
          runbook: "docs/troubleshooting.md#a-damaged-store"

      - alert: ReplicaMQStoreRepaired
        expr: max by (job, node) (replicamq_node_problem{code="store_repaired"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} has repaired corrupt data in the last 24 hours."
          description: "Check its disk."
          runbook: "docs/troubleshooting.md#a-damaged-store"

      - alert: ReplicaMQImpaired
        expr: >-
          max by (job, code, node) (replicamq_node_problem{code=~"slow_disk|slow_link|clock_difference|connections_near_limit|logins_waiting|issuer_keys_missing|port_taken|tls_file_unusable"}) > 0
          or max by (job, code) (replicamq_problem{code=~"sites_differ|site_unconfirmed|site_too_small"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.node }}{{ . }} of {{ end }}{{ $labels.job }} reports {{ $labels.code }}."
          description: "`replicamq status` and the console show the remedy."
          runbook: "docs/monitoring.md#problems"

      - alert: ReplicaMQCriticalProblem
        expr: max by (job) (replicamq_problems{level="critical"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} reports a critical problem."
          description: "`replicamq status` and the console show it with its remedy."
          runbook: "docs/monitoring.md#problems"

      - alert: ReplicaMQLastingProblem
        expr: max by (job) (replicamq_problems{level="warning"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has reported warnings for 30 minutes."
          description: "`replicamq status` and the console show them with their remedies."
          runbook: "docs/monitoring.md#problems"
