# A Prometheus configuration for one ReplicaMQ cluster. Use one job for each cluster, with a name that begins with
# "replicamq": the alert rules and the dashboard group by job.

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: replicamq
    scrape_interval: 15s
    # A user whose group is in monitor_groups. Without users, log in as admin with the security token.
    basic_auth:
      username: prometheus
      password_file: /etc/prometheus/replicamq-password
    # List every node. Each reports only itself, and the master also reports the destinations.
    static_configs:
      - targets: ["broker-1:8161", "broker-2:8161", "broker-3:8161"]
