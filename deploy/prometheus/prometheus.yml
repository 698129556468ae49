# Scrapes a group that `redoubt up` runs on this host. For other deployments:
# - A server with `requirepass` requires `basic_auth` with the user `default` (or another ACL user) and its password.
# - Scrape servers without built-in metrics through `redoubt exporter` (the second job).
# - Give each group its own value of the `group` label. Redoubt servers with an embedded sentinel set it automatically.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files:
  - redis.rules.yml
scrape_configs:
  - job_name: redis
    static_configs:
      - targets: ["127.0.0.1:16379", "127.0.0.1:16380", "127.0.0.1:16381"]
  # - job_name: redis-exported
  #   metrics_path: /scrape
  #   static_configs:
  #     - targets: ["redis://db1:6379", "redis://db2:6379", "redis://db1:26379"]
  #       labels: { group: orders }
  #   relabel_configs:
  #     - { source_labels: [__address__], target_label: __param_target }
  #     - { source_labels: [__param_target], target_label: instance }
  #     - { target_label: __address__, replacement: "127.0.0.1:9121" }
