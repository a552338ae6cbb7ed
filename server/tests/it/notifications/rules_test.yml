# promtool test rules rules_test.yml
rule_files: [../../../package/prometheus-rules.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{job="quorate"}', values: 1x20 0x10 }
      - { series: 'quorate_job_last_run_success{name="prune"}', values: 0x20 }
      - { series: 'quorate_notification_channel_failing{channel="ops"}', values: 1x20 }
      - { series: quorate_tls_not_after_seconds, values: 1210000x20 }
      - { series: 'quorate_alert_firing{cluster="orders",code="member_down",severity="warning",subject="db1"}', values: 1x20 }
      - { series: 'quorate_alert_firing{cluster="orders",code="low_disk",severity="warning",subject="db1"}', values: 1x20 }
      - { series: 'quorate_alert_silenced{cluster="orders",code="low_disk",severity="warning",subject="db1"}', values: 1x20 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="QuorateAlert"}', value: 1 }
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 24m
        exp_samples:
          - { labels: "{}", value: 5 }
    alert_rule_test:
      - alertname: QuorateAlert
        eval_time: 1m
        exp_alerts:
          - exp_labels: { cluster: orders, code: member_down, severity: warning, subject: db1 }
            exp_annotations: { summary: "orders: member_down (db1)" }
