# Prometheus alerting rules for Quorate's /metrics. QuorateDown expects the scrape job to be named "quorate".
groups:
  - name: quorate-console
    rules:
      - alert: QuorateDown
        expr: up{job="quorate"} == 0 or absent(up{job="quorate"})
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Prometheus cannot scrape Quorate
          description: While the console is down, it takes no snapshots and sends no alerts. Clusters keep running.

      - alert: QuorateChannelFailing
        expr: quorate_notification_channel_failing == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Notification channel {{ $labels.channel }} is failing"
          description: The last error is under Settings, Notifications.

      - alert: QuorateJobFailing
        expr: quorate_job_last_run_success == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Background job {{ $labels.name }} is failing"
          description: See the console's log.

      - alert: QuorateCertificateExpiring
        expr: quorate_tls_not_after_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: The console's TLS certificate expires in less than 14 days

  # Remove this group if an Alertmanager channel already sends the console's alerts.
  - name: quorate-findings
    rules:
      # The console has already applied hold times, thresholds and maintenance windows. The series has the severity label.
      - alert: QuorateAlert
        expr: quorate_alert_firing == 1 unless quorate_alert_silenced
        annotations:
          summary: '{{ or $labels.cluster "Quorate" }}: {{ $labels.code }}{{ with $labels.subject }} ({{ . }}){{ end }}'
