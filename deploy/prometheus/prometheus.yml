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
    # data-4 is there with the profile grow alone: scraped while its name is known, and missed by nobody otherwise.
    dns_sd_configs:
      - names: ["data-4"]
        type: A
        port: 9379
        refresh_interval: 15s
    relabel_configs:
      - source_labels: [__meta_dns_name]
        regex: (.+)
        target_label: instance
        replacement: $1:9379
