# Alert rules for Prometheus; docs/monitoring.md says what each means, and what to do. One job of the
# scrape configuration, whose name begins with "annulus", is one cluster.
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
          summary: "{{ $labels.instance }} of {{ $labels.job }} does not run"
      - alert: AnnulusNotServing
        expr: annulus_serving == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} runs, and does not serve"
      - alert: AnnulusNoMajority
        expr: max by (job) (annulus_majority) == 0
        for: 5s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has lost its majority: nothing is decided"
      - alert: AnnulusNoCoordinator
        expr: sum by (job) (annulus_coordinating) == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "No acceptor of {{ $labels.job }} coordinates: nothing is decided"
      - alert: AnnulusNoReplica
        expr: min by (job) (annulus_recovering) == 1 or absent(annulus_recovering)
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "No replica of {{ $labels.job }} executes: no client is answered"
      - alert: AnnulusReplicaBehind
        expr: annulus:lag_instances > 10000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} is {{ $value }} instances behind"
      - alert: AnnulusLogNearlyFull
        expr: annulus_log_used_ratio > 0.87
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The log of {{ $labels.node }} is full to {{ $value | humanizePercentage }}"
      - alert: AnnulusCheckpointFails
        expr: increase(annulus_checkpoint_failures_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} cannot write its state to disk"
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
