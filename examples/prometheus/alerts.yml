# Alerts on what `sluice status -fleet-metrics FILE` writes. docs/watching.md describes the metrics.
groups:
  - name: sluice
    rules:
      - alert: SluiceBoxesNeedAttention
        expr: sluice_fleet_attention > 0
        for: 2m
        keep_firing_for: 10m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} boxes need a person: {{ $labels.code }} {{ $labels.component }}'
          description: Run 'sluice status'.

      # A halted release may come and go between two looks. Its rollback stays.
      - alert: SluiceRolledBack
        expr: time() - sluice_fleet_rollback_timestamp_seconds < 3600
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.component }} on {{ $labels.channel }} was rolled back'
          description: Run 'sluice history {{ $labels.component }}'.

      - alert: SluiceDocumentExpires
        expr: sluice_fleet_expiry_timestamp_seconds - time() < 3 * 86400
        labels:
          severity: warning
        annotations:
          summary: 'A {{ $labels.document }} document expires within three days'
          description: Run 'sluice status'.

      # No news is not good news: while one of the following fires, the alerts above know nothing.
      - alert: SluiceStoreLost
        expr: sluice_fleet_store_up == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Sluice can't read its store
          description: Run 'sluice status' on {{ $labels.instance }}.

      - alert: SluiceSeesNoBoxes
        expr: sum without (verdict) (sluice_fleet_boxes) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The store has no boxes
          description: Run 'sluice status' on {{ $labels.instance }}.

      # node_exporter goes on serving the file of a writer that has died.
      - alert: SluiceMetricsStale
        expr: time() - sluice_fleet_look_timestamp_seconds > 900
        labels:
          severity: critical
        annotations:
          summary: The metrics of Sluice are over 15 minutes old
          description: Check that 'sluice status -fleet-metrics' runs on {{ $labels.instance }}.

      # The second half finds one deployment among several whose file is gone, for a day.
      - alert: SluiceMetricsMissing
        expr: |
          absent(sluice_fleet_store_up)
          or (count by (deployment) (last_over_time(sluice_fleet_store_up[1d])) unless on (deployment) sluice_fleet_store_up)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Prometheus has no metrics of Sluice
          description: Check node_exporter, and the file that 'sluice status -fleet-metrics' writes.
