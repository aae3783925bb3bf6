# For `promtool test rules`. One Prometheus watches three clusters: annulus-good is healthy,
# annulus-lost has lost all of its acceptors and replicas, and annulus-ill has every other fault.
# No cluster may hide a fault of another, or be blamed for one.
rule_files: [../../../tools/monitoring/alerts.yml]
evaluation_interval: 30s
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="annulus-good",instance="g"}', values: 1x9}
      - {series: 'annulus_serving{job="annulus-good",node="replica1"}', values: 1x9}
      - {series: 'annulus_proxy_ready{job="annulus-good",node="proxy1"}', values: 1x9}
      - {series: 'annulus_majority{job="annulus-good",node="replica1"}', values: 1x9}
      - {series: 'annulus_coordinating{job="annulus-good",node="acceptor1"}', values: 1x9}
      - {series: 'annulus_recovering{job="annulus-good",node="replica1"}', values: 0x9}
      - {series: 'annulus_recovering{job="annulus-good",node="replica2"}', values: 1x9}
      - {series: 'annulus_decided_instance{job="annulus-good",node="acceptor1"}', values: 90000x9}
      - {series: 'annulus_delivered_instance{job="annulus-good",node="replica1"}', values: 90000x9}
      - {series: 'annulus_log_used_ratio{job="annulus-good",node="acceptor1"}', values: 0.5x9}
      - {series: 'annulus_outcome_unknown_total{job="annulus-good",node="proxy1"}', values: 7x9}
      - series: 'annulus_tls_certificate_expiry_timestamp_seconds{job="annulus-good",node="proxy1"}'
        values: 700000x9
      - {series: 'annulus_tls_reload_failing{job="annulus-good",node="proxy1"}', values: 0x9}
      - {series: 'annulus_latency_seconds_bucket{job="annulus-good",what="client",le="0.1"}', values: 900000+60x9}
      - {series: 'annulus_latency_seconds_bucket{job="annulus-good",what="client",le="0.5"}', values: 900000+60x9}
      - {series: 'annulus_latency_seconds_bucket{job="annulus-good",what="client",le="+Inf"}', values: 900000+60x9}
      - {series: 'annulus_latency_seconds_bucket{job="annulus-good",what="log_write",le="0.1"}', values: 900000+60x9}
      - {series: 'annulus_latency_seconds_bucket{job="annulus-good",what="log_write",le="0.5"}', values: 900000+60x9}
      - {series: 'annulus_latency_seconds_bucket{job="annulus-good",what="log_write",le="+Inf"}', values: 900000+60x9}
      - {series: 'annulus_stage_busy_seconds_total{job="annulus-good"}', values: 0+30x9}
      - {series: 'annulus_cpu_periods_total{job="annulus-good"}', values: 0x9}
      - {series: 'annulus_cpu_throttled_periods_total{job="annulus-good"}', values: 0x9}
      - {series: 'annulus_elections_won_total{job="annulus-good"}', values: 9x9}

      - {series: 'up{job="annulus-lost",instance="l"}', values: 0x9}

      - {series: 'up{job="annulus-ill",instance="i"}', values: 1x9}
      - {series: 'annulus_serving{job="annulus-ill",node="replica1"}', values: 0x9}
      - {series: 'annulus_proxy_ready{job="annulus-ill",node="proxy1"}', values: 0x9}
      - {series: 'annulus_majority{job="annulus-ill",node="replica1"}', values: 0x9}
      - {series: 'annulus_coordinating{job="annulus-ill",node="acceptor1"}', values: 0x9}
      - {series: 'annulus_recovering{job="annulus-ill",node="replica1"}', values: 1x9}
      - {series: 'annulus_decided_instance{job="annulus-ill",node="acceptor1"}', values: 20000x9}
      - {series: 'annulus_delivered_instance{job="annulus-ill",node="replica1"}', values: 0x9}
      - {series: 'annulus_log_used_ratio{job="annulus-ill",node="acceptor1"}', values: 0.9x9}
      - {series: 'annulus_log_stalled_seconds{job="annulus-ill",node="acceptor1"}', values: 3+60x9}
      - series: 'annulus_checkpoint_failures_total{job="annulus-ill",node="replica1"}'
        values: 0+1x9
      - {series: 'annulus_outcome_unknown_total{job="annulus-ill",node="proxy1"}', values: 0+5x9}
      - series: 'annulus_output_lines_dropped_total{job="annulus-ill",node="proxy1"}'
        values: 0+5x9
      - series: 'annulus_tls_certificate_expiry_timestamp_seconds{job="annulus-ill",node="proxy1"}'
        values: 500000x9
      - {series: 'annulus_parked_timers{job="annulus-ill",node="replica1"}', values: 1x9}
      - {series: 'annulus_tls_reload_failing{job="annulus-ill",node="proxy1"}', values: 1x9}
      - series: 'annulus_dropped_total{job="annulus-ill",node="a",stage="auth",reason="drop_bad_tag"}'
        values: 0+5x9
      - series: 'annulus_dropped_total{job="annulus-ill",node="b",stage="auth",reason="drop_stale"}'
        values: 0+5x9
      - series: >-
          annulus_slow_command_seconds{job="annulus-ill",node="replica1",worker="1",command="SORT at instance 7"}
        values: 3x9
      - {series: 'annulus_port_hangs_total{job="annulus-ill",node="acceptor1"}', values: 0+1x9}
      - {series: 'annulus_latency_seconds_bucket{job="annulus-ill",what="client",le="0.1"}', values: 900000x9}
      - {series: 'annulus_latency_seconds_bucket{job="annulus-ill",what="client",le="0.5"}', values: 900000+60x9}
      - {series: 'annulus_latency_seconds_bucket{job="annulus-ill",what="client",le="+Inf"}', values: 900000+60x9}
      - {series: 'annulus_latency_seconds_bucket{job="annulus-ill",what="log_write",le="0.1"}', values: 900000x9}
      - {series: 'annulus_latency_seconds_bucket{job="annulus-ill",what="log_write",le="0.5"}', values: 900000+60x9}
      - {series: 'annulus_latency_seconds_bucket{job="annulus-ill",what="log_write",le="+Inf"}', values: 900000+60x9}
      - {series: 'annulus_stage_busy_seconds_total{job="annulus-ill"}', values: 0+59x9}
      - {series: 'annulus_cpu_periods_total{job="annulus-ill"}', values: 0+600x9}
      - {series: 'annulus_cpu_throttled_periods_total{job="annulus-ill"}', values: 0+400x9}
      - {series: 'annulus_elections_won_total{job="annulus-ill"}', values: 0+1x9}
      - {series: 'annulus_overload_seconds_total{job="annulus-ill",node="proxy1"}', values: 0+50x9}
      - {series: 'annulus_overload_cause_seconds_total{job="annulus-ill",node="proxy1",cause="KEYS from 10.0.0.9"}', values: 0+45x9}
      - {series: 'annulus_overload_cause_seconds_total{job="annulus-ill",node="proxy1",cause="EVAL from 10.0.0.8"}', values: 900+5x9}
      - {series: 'annulus_overload_seconds_total{job="annulus-good",node="proxy1"}', values: 900+1x9}
      - {series: 'annulus_overload_cause_seconds_total{job="annulus-good",node="proxy1",cause="KEYS from 10.0.0.9"}', values: 900+1x9}

      - {series: 'up{job="database",instance="d"}', values: 0x9}
    promql_expr_test:
      - expr: count by (job, alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{job="annulus-lost",alertname="AnnulusNodeDown"}', value: 1}
          - {labels: '{job="annulus-lost",alertname="AnnulusNoMajority"}', value: 1}
          - {labels: '{job="annulus-lost",alertname="AnnulusNoCoordinator"}', value: 1}
          - {labels: '{job="annulus-lost",alertname="AnnulusNoReplica"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusNotServing"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusProxyUnready"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusNoMajority"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusNoCoordinator"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusNoReplica"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusReplicaBehind"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusLogNearlyFull"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusLogStalled"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusCheckpointFails"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusCommandsTimeOut"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusTimersStalled"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusCertificateExpires"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusCertificateReloadFails"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusLogLinesDropped"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusPacketsRefused"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusSlowCommand"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusPortNotWorking"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusHighLatency"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusSlowLogWrites"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusStageSaturated"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusCpuThrottled"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusFrequentElections"}', value: 1}
          - {labels: '{job="annulus-ill",alertname="AnnulusOverloaded"}', value: 1}
    alert_rule_test:
      - alertname: AnnulusOverloaded
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: annulus-ill, node: proxy1, cause: KEYS from 10.0.0.9, severity: warning}
            exp_annotations: {summary: "Costly commands queue at proxy1 of annulus-ill, mostly KEYS from 10.0.0.9"}
      - alertname: AnnulusSlowCommand
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: annulus-ill, node: replica1, command: SORT at instance 7, severity: warning}
            exp_annotations: {summary: replica1 of annulus-ill has spent 3 s on SORT at instance 7}
  - interval: 1m
    input_series:
      - {series: 'annulus_backup_age_seconds{job="none",node="acceptor1"}', values: 0x70}
      - {series: 'annulus_backup_age_seconds{job="good",node="acceptor1"}', values: 1x70}
      - {series: 'annulus_backup_age_seconds{job="good",node="acceptor2"}', values: 1+60x70}
      - {series: 'annulus_backup_gaps{job="good",node="acceptor1"}', values: 1x70}
      - {series: 'annulus_backup_age_seconds{job="late",node="acceptor1"}', values: 0x70}
      - {series: 'annulus_backup_age_seconds{job="late",node="acceptor2"}', values: 1+60x70}
      - {series: 'annulus_backup_gaps{job="late",node="acceptor2"}', values: 0x30 1x40}
      - {series: 'annulus_backup_failures{job="good",node="acceptor1"}', values: 0x60 1x10}
      - {series: 'annulus_backup_failures{job="late",node="acceptor2"}', values: 0x30 1+1x40}
      - {series: 'annulus_backup_age_seconds{job="forgotten",node="acceptor1"}', values: 1x30 0x40}
    promql_expr_test:
      - expr: count by (job, alertname) (ALERTS{alertstate="firing",alertname=~"AnnulusBackup.*"})
        eval_time: 65m
        exp_samples:
          - {labels: '{job="late",alertname="AnnulusBackupBehind"}', value: 1}
          - {labels: '{job="late",alertname="AnnulusBackupGap"}', value: 1}
          - {labels: '{job="late",alertname="AnnulusBackupFailing"}', value: 1}
          - {labels: '{job="forgotten",alertname="AnnulusBackupBehind"}', value: 1}
  # Only the native clients and the service of this cluster are ill, and its proxies are much busier.
  - interval: 1m
    input_series:
      - {series: 'annulus_native_timeouts_total{job="native",node="replica1"}', values: 0+5x9}
      - {series: 'annulus_native_timeouts_total{job="native",node="replica2"}', values: 0+5x9}
      - {series: 'annulus_outcome_unknown_total{job="native",node="proxy1"}', values: 0x9}
      - {series: 'annulus_latency_seconds_bucket{job="native",what="client",le="0.1"}', values: 0+90000x9}
      - {series: 'annulus_latency_seconds_bucket{job="native",what="client",le="0.5"}', values: 0+90000x9}
      - {series: 'annulus_latency_seconds_bucket{job="native",what="client",le="+Inf"}', values: 0+90000x9}
      - {series: 'annulus_latency_seconds_bucket{job="native",what="native_client",le="0.1"}', values: 0x9}
      - {series: 'annulus_latency_seconds_bucket{job="native",what="native_client",le="0.5"}', values: 0+60x9}
      - {series: 'annulus_latency_seconds_bucket{job="native",what="native_client",le="+Inf"}', values: 0+60x9}
      - {series: 'annulus_service_commands_total{job="native",service="risk"}', values: 0+60x9}
      - {series: 'annulus_service_seconds_total{job="native",service="risk"}', values: 0+12x9}
      - {series: 'annulus_service_commands_total{job="native",service="kv"}', values: 0+90000x9}
      - {series: 'annulus_service_seconds_total{job="native",service="kv"}', values: 0+1x9}
    promql_expr_test:
      - expr: count by (job, alertname) (ALERTS{alertstate="firing",job="native"})
        eval_time: 8m
        exp_samples:
          - {labels: '{job="native",alertname="AnnulusCommandsTimeOut"}', value: 1}
          - {labels: '{job="native",alertname="AnnulusHighLatency"}', value: 1}
          - {labels: '{job="native",alertname="AnnulusSlowService"}', value: 1}
  # A standby that is behind raises its alert, and none stands in for the replicas.
  - interval: 1m
    input_series:
      - {series: 'up{job="annulus-far",instance="s"}', values: 1x9}
      - {series: 'annulus_recovering{job="annulus-far",node="near"}', values: 0x9}
      - {series: 'annulus_standby_lag_seconds{job="annulus-far",node="near"}', values: 0.06x9}
      - {series: 'annulus_standby_lag_seconds{job="annulus-far",node="late"}', values: 0+60x9}
    promql_expr_test:
      - expr: count by (node, alertname) (ALERTS{alertstate="firing",alertname=~".*(Standby|NoReplica).*"})
        eval_time: 5m
        exp_samples:
          - {labels: '{node="late",alertname="AnnulusStandbyBehind"}', value: 1}
          - {labels: '{alertname="AnnulusNoReplica"}', value: 1}
  # Each partition needs one standby that could be promoted. One that is down could not, and one that
  # has become a server is no standby any more.
  - interval: 1m
    input_series:
      - {series: 'annulus_standby_promotable{job="spare",instance="a",partition="0"}', values: 1x20}
      - {series: 'annulus_standby_promotable{job="spare",instance="b",partition="0"}', values: 0x20}
      - {series: 'annulus_standby_promotable{job="split",instance="a",partition="0"}', values: 1x20}
      - {series: 'annulus_standby_promotable{job="split",instance="a",partition="1"}', values: 0x20}
      - {series: 'annulus_standby_promotable{job="down",instance="a",partition="0"}', values: 1 stale}
      - {series: 'up{job="down",instance="a"}', values: 1 0x20}
      - {series: 'annulus_standby_promotable{job="promoted",instance="a",partition="0"}', values: 0 stale}
      - {series: 'up{job="promoted",instance="a"}', values: 1x20}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="AnnulusSecondSiteUnready"})
        eval_time: 15m
        exp_samples:
          - {labels: '{job="split"}', value: 1}
          - {labels: '{job="down"}', value: 1}
