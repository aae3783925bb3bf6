# Alert rules for Prometheus; docs/operating/monitoring.md says what each means, and what to do. One
# job of the scrape configuration, whose name begins with "annulus", is one cluster. The rules that
# look for something missing start from the job's targets, so that they also fire when no series is
# left.
groups:
  - name: annulus
    rules:
      - record: annulus:lag_instances
        expr: >
          clamp_min(
            (max by (job) (annulus_decided_instance))
              - on (job) group_right ()
            (max by (job, node) (annulus_delivered_instance)), 0)

      - alert: AnnulusNodeDown
        expr: up{job=~"annulus.*"} == 0
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is down or cannot be scraped"
      - alert: AnnulusNotServing
        expr: annulus_serving == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} is running but not serving"
      - alert: AnnulusProxyUnready
        expr: annulus_proxy_ready == 0
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} cannot get commands ordered"
      - alert: AnnulusNoMajority
        expr: >
          count by (job) (up{job=~"annulus.*"}) unless on (job) (annulus_majority == 1)
        for: 5s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has lost its majority: nothing is decided"
      - alert: AnnulusNoCoordinator
        expr: >
          count by (job) (up{job=~"annulus.*"}) unless on (job) (annulus_coordinating == 1)
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no coordinator (leader): nothing is decided"
      - alert: AnnulusNoReplica
        expr: >
          count by (job) (up{job=~"annulus.*"}) unless on (job)
            (annulus_recovering == 0 unless on (job, node) annulus_standby_lag_seconds)
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "No replica of {{ $labels.job }} has its whole state: clients may get no answers"
      - alert: AnnulusReplicaBehind
        expr: annulus:lag_instances > 10000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} is {{ $value }} instances behind"
      - alert: AnnulusStandbyBehind
        expr: annulus_standby_lag_seconds > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.node }} of {{ $labels.job }} is {{ $value }} s behind"
      # A standby that cannot be scraped counts as one that cannot be promoted.
      - alert: AnnulusSecondSiteUnready
        expr: >
          count by (job) (max by (job, partition) (annulus_standby_promotable or
            (0 * last_over_time(annulus_standby_promotable[7d]) and on (job, instance) up == 0)) == 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no standby that could be promoted"
      - alert: AnnulusSlowCommand
        expr: max by (job, node, command) (annulus_slow_command_seconds) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.node }} of {{ $labels.job }} has spent {{ $value }} s on {{ $labels.command }}
      - alert: AnnulusHighLatency
        expr: >
          max by (job) (histogram_quantile(0.99, sum by (job, what, le) (
            rate(annulus_latency_seconds_bucket{what=~"client|native_client"}[2m]))) > 0.25)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The p99 latency of {{ $labels.job }} is {{ $value | humanizeDuration }}"
      - alert: AnnulusSlowService
        expr: >
          max by (job, service) (rate(annulus_service_seconds_total[2m])
            / (rate(annulus_service_commands_total[2m]) > 0)) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A command of {{ $labels.service }} in {{ $labels.job }} takes
            {{ $value | humanizeDuration }}
      - alert: AnnulusSlowLogWrites
        expr: >
          histogram_quantile(0.5, rate(annulus_latency_seconds_bucket{what="log_write"}[2m])) > 0.1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.node }} of {{ $labels.job }} is slow"
      - alert: AnnulusStageSaturated
        expr: rate(annulus_stage_busy_seconds_total[2m]) > 0.95
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }}.{{ $labels.stage }} of {{ $labels.job }} is always busy"
      - alert: AnnulusCpuThrottled
        expr: >
          rate(annulus_cpu_throttled_periods_total[2m]) / rate(annulus_cpu_periods_total[2m]) > 0.25
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} keeps using up its CPU quota"
      - alert: AnnulusFrequentElections
        expr: sum by (job) (increase(annulus_elections_won_total[10m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "The coordinator of {{ $labels.job }} keeps changing"
      - alert: AnnulusPortNotWorking
        expr: annulus_port_out_of_service > 0 or increase(annulus_port_hangs_total[10m]) > 0
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "The DPDK port of {{ $labels.node }} of {{ $labels.job }} has stopped working"
      - alert: AnnulusLogNearlyFull
        expr: annulus_log_used_ratio > 0.87
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The log of {{ $labels.node }} of {{ $labels.job }} is
            {{ $value | humanizePercentage }} full
      - alert: AnnulusLogStalled
        expr: annulus_log_stalled_seconds > 0 or annulus_disk_stalled_seconds > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.node }} of {{ $labels.job }} completes no writes"
      - alert: AnnulusFilesMissing
        expr: annulus_files_missing > 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "A restart of {{ $labels.node }} of {{ $labels.job }} would not find its files"
      - alert: AnnulusFilesRewritten
        expr: increase(annulus_files_rewritten_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Files of {{ $labels.node }} of {{ $labels.job }} were deleted or moved"
      - alert: AnnulusCheckpointFails
        expr: increase(annulus_checkpoint_failures_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} cannot write its checkpoint"
      - alert: AnnulusCommandsTimeOut
        expr: >
          sum by (job) (increase(annulus_outcome_unknown_total[2m])) > 0
          or max by (job) (increase(annulus_native_timeouts_total[2m])) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Commands sent to {{ $labels.job }} keep timing out"
      - alert: AnnulusLogLinesDropped
        expr: increase(annulus_output_lines_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} cannot write to its stdout or stderr"
      - alert: AnnulusPacketsRefused
        expr: >
          sum by (job, node) (increase(annulus_dropped_total{
            stage="auth", reason=~"drop_(no_secret|unknown_key|bad_tag|misdirected)"}[2m])) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} keeps getting packets without its secret"
      - alert: AnnulusStateDiverged
        expr: annulus_state_differing_replicas + annulus_state_outvoted + annulus_state_corrupt > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} has found a replica with a wrong state"
      - alert: AnnulusHistoryConflict
        expr: annulus_history_conflicts > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} holds other commands than an acceptor"
      - alert: AnnulusOverloaded
        expr: >
          topk by (job, node) (1, rate(annulus_overload_cause_seconds_total[2m]))
            and on (job, node) (rate(annulus_overload_seconds_total[2m]) > 0.2
                                or rate(annulus_overload_refusals_total[2m]) > 0)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Costly commands queue at {{ $labels.node }} of {{ $labels.job }}, mostly {{ $labels.cause }}"
      - alert: AnnulusStoreNearlyFull
        expr: >
          (annulus_kv_used_bytes / annulus_kv_limit_bytes > 0.9 unless annulus_kv_can_evict == 1)
            or annulus_btree_used_bytes / annulus_btree_limit_bytes > 0.9
            or annulus_service_used_bytes / annulus_service_limit_bytes > 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} uses {{ $value | humanizePercentage }} of a memory limit"
      - alert: AnnulusTimersStalled
        expr: annulus_parked_timers > 0 or annulus_entities_waiting_for_memory > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Timers on {{ $labels.node }} of {{ $labels.job }} fail or wait for memory"
      - alert: AnnulusCertificateExpires
        expr: >
          annulus_tls_certificate_expiry_timestamp_seconds - time() < 7 * 86400
            or annulus_tls_certificate_expiring > 0 or annulus_tls_certificate_invalid > 0
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of {{ $labels.node }} of {{ $labels.job }} must be renewed"
      - alert: AnnulusCertificateReloadFails
        expr: annulus_tls_reload_failing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} cannot load its TLS files"
      - alert: AnnulusClockSkew
        expr: annulus_clock_skew_seconds > 0
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} is {{ $value }} s from the cluster's clock"
      # Acceptors that restart forget a backup that is down, and then report an age of 0.
      - alert: AnnulusBackupBehind
        expr: >
          min by (job) (annulus_backup_age_seconds > 0) > 60
            or (max by (job) (annulus_backup_age_seconds) == 0
                and max by (job) (max_over_time(annulus_backup_age_seconds[1d])) > 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The continuous backup of {{ $labels.job }} lacks more than the last minute"
      - alert: AnnulusBackupFailing
        expr: max by (job) (annulus_backup_failures) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The continuous backup of {{ $labels.job }} cannot take or remove full backups"
      - alert: AnnulusBackupGap
        expr: max by (job) (annulus_backup_gaps) > max by (job) (annulus_backup_gaps offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "The continuous backup of {{ $labels.job }} has a new gap"
