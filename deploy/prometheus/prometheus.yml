# Scrapes a three-node cluster with TLS and users. docs/operations/monitoring.md explains each step.
# Relative paths begin at the directory of this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The alert rules select the nodes by this name.
  - job_name: grepvine
    # For a cluster without TLS and users, remove scheme, tls_config and basic_auth.
    scheme: https
    tls_config:
      ca_file: ca.pem
    basic_auth:
      username: prometheus
      password_file: grepvine.password
    # One entry for each cluster. With --cores N, list N consecutive ports for each machine.
    static_configs:
      - targets: [a.example:8379, b.example:8379, c.example:8379]
        labels: {cluster: production}
