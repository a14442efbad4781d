# Scrapes every process of deploy/compose. For another deployment, replace the targets: the host and port of each metrics-addr.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: atoll
    static_configs:
      - targets: ["meta-1:9379", "meta-2:9379", "meta-3:9379", "data-1:9379", "data-2:9379", "data-3:9379"]
    # These nodes exist only with the profiles grow, groups and regions. Each is scraped while its name resolves.
    dns_sd_configs:
      - names: ["data-4", "data-5", "data-6", "data-7", "west-meta-1", "west-meta-2", "west-meta-3", "west-data-1", "west-data-2", "west-data-3"]
        type: A
        port: 9379
        refresh_interval: 15s
    relabel_configs:
      - source_labels: [__meta_dns_name]
        regex: (.+)
        target_label: instance
        replacement: $1:9379
