# promtool test rules alerts_test.yml. Time begins at 0 here.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy fleet fires nothing
    interval: 1m
    input_series:
      - {series: 'sluice_fleet_store_up{deployment="a"}', values: 1x90}
      - {series: 'sluice_fleet_look_timestamp_seconds{deployment="a"}', values: 0+60x90}
      - {series: 'sluice_fleet_boxes{deployment="a",verdict="healthy"}', values: 3x90}
      - {series: 'sluice_fleet_boxes{deployment="a",verdict="needs-person"}', values: 0x90}
      - {series: 'sluice_fleet_rollback_timestamp_seconds{deployment="a",component="web"}', values: 60x90}
      - {series: 'sluice_fleet_expiry_timestamp_seconds{deployment="a",document="trust"}', values: 864000x90}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 80m, exp_samples: []}

  - name: a service that flaps fires without a break
    interval: 1m
    input_series:
      - series: 'sluice_fleet_attention{deployment="a",component="web",code="down"}'
        values: 2x4 stale _x3 2x4 stale
    alert_rule_test:
      - alertname: SluiceBoxesNeedAttention
        eval_time: 7m
        exp_alerts:
          - exp_labels: {deployment: a, component: web, code: down, severity: critical}
            exp_annotations: {summary: '2 boxes need a person: down web', description: Run 'sluice status'.}
      - {alertname: SluiceBoxesNeedAttention, eval_time: 30m, exp_alerts: []}

  - name: a rollback, a document that expires, and a store without boxes
    interval: 1m
    input_series:
      - {series: 'sluice_fleet_store_up{deployment="a"}', values: 1x30}
      - {series: 'sluice_fleet_boxes{deployment="a",verdict="healthy"}', values: 0x30}
      - {series: 'sluice_fleet_rollback_timestamp_seconds{deployment="a"}', values: 60x30}
      - {series: 'sluice_fleet_expiry_timestamp_seconds{deployment="a"}', values: 86400x30}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SluiceRolledBack"}', value: 1}
          - {labels: '{alertname="SluiceDocumentExpires"}', value: 1}
          - {labels: '{alertname="SluiceSeesNoBoxes"}', value: 1}

  - name: a lost store, a dead writer, and a file that is gone
    interval: 1m
    input_series:
      - {series: 'sluice_fleet_store_up{deployment="lost"}', values: 0x30}
      - {series: 'sluice_fleet_look_timestamp_seconds{deployment="lost"}', values: 0+60x30}
      - {series: 'sluice_fleet_store_up{deployment="dead"}', values: 1x30}
      - {series: 'sluice_fleet_look_timestamp_seconds{deployment="dead"}', values: 60x30}
      - {series: 'sluice_fleet_store_up{deployment="gone"}', values: 1x5 stale}
    promql_expr_test:
      - expr: count by (alertname, deployment) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="SluiceStoreLost",deployment="lost"}', value: 1}
          - {labels: '{alertname="SluiceMetricsStale",deployment="dead"}', value: 1}
          - {labels: '{alertname="SluiceMetricsMissing",deployment="gone"}', value: 1}

  - name: no file at all
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SluiceMetricsMissing"}', value: 1}
