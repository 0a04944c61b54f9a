# Prometheus alerting rules for bargee. Add this file to `rule_files` in prometheus.yml.
# The rules assume that the scrape job is named `bargee`. See docs/guides/alerts.md.
groups:
  - name: bargee-node
    rules:
      - alert: BargeeAgentDown
        expr: up{job="bargee"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "agent at {{ $labels.instance }} cannot be scraped"

      - alert: BargeeEngineUnreachable
        expr: bargee_engine_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "container engine on {{ $labels.node }} is unreachable"

      # The window holds three restarts at the default maximum delay of five minutes. State 5 is
      # Failed, which covers a workload that bargee no longer restarts.
      - alert: BargeeWorkloadCrashLooping
        expr: >-
          increase(bargee_workload_restarts_total[20m]) >= 3
          or (bargee_workload_restarts_total >= 3 and bargee_workload_state == 5)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.application }}/{{ $labels.workload }} on {{ $labels.node }} keeps restarting"

      - alert: BargeeWorkloadRolledBack
        expr: bargee_workload_rolled_back == 1
        labels: {severity: warning}
        annotations:
          summary: "update of {{ $labels.application }}/{{ $labels.workload }} on {{ $labels.node }} was rolled back"

      - alert: BargeeDiskPressure
        expr: bargee_node_disk_pressure == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "disk of {{ $labels.node }} is almost full"

      - alert: BargeeWebhookFailing
        expr: bargee_alerts_webhook_up == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} cannot deliver alerts to its webhook"

  # Every coordinator exports the same series, so these rules merge them into one alert.
  - name: bargee-cluster
    rules:
      - alert: BargeeNodeDown
        expr: max by (node) (bargee_cluster_node_down) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "node {{ $labels.node }} is down"

      - alert: BargeeRolloutFailed
        expr: max by (application, workload) (bargee_cluster_rollout_failed) == 1
        labels: {severity: critical}
        annotations:
          summary: "rollout of {{ $labels.application }}/{{ $labels.workload }} is paused on a failure or was rolled back"
