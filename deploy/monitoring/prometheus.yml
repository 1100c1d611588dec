# A Prometheus configuration for one ReplicaMQ cluster. Use one job for each cluster, with a name that begins with
# "replicamq": the alert rules and the dashboard group by job.

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: replicamq
    scrape_interval: 15s
    # `replicamq cluster init` gives the admin ports TLS, and writes this CA certificate as ca.pem.
    # For admin ports without TLS, remove scheme and tls_config.
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/replicamq-ca.pem
    # A user whose group is in monitor_groups; monitoring.md shows how to create it.
    basic_auth:
      username: prometheus
      password_file: /etc/prometheus/replicamq-password
    # List every node. Each reports only itself, and the master also reports the destinations.
    # Use the host names that `cluster init` was given, because the certificates are issued for them.
    static_configs:
      - targets: ["mq1.example.com:8161", "mq2.example.com:8161", "mq3.example.com:8161"]
