# Each cluster is one Prometheus job whose name starts with "fermata".
groups:
  - name: fermata
    rules:
      - alert: FermataNoLeader
        expr: max by (job) (fermata_raft_has_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The cluster has no leader, so no job can start."
          runbook: docs/on-call.md#no-leader

      - alert: FermataMajorityDown
        # While nodes are being replaced, the targets include some that do not vote.
        expr: |
          (avg by (job) (up{job=~"fermata.*"}) <= 0.5 unless on (job) fermata_node_ready == 1)
          or absent(up{job=~"fermata.*"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Half or more of the nodes are down."
          runbook: docs/on-call.md#a-majority-is-lost

      - alert: FermataNodeDown
        expr: |
          up{job=~"fermata.*"} == 0
          or (fermata_raft_has_leader == 0 and on (job) fermata_raft_has_leader == 1)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.instance }} is down or cut off."
          runbook: docs/on-call.md#a-node-is-down

      - alert: FermataNodeNotReady
        expr: fermata_node_ready == 0 and on (job, instance) fermata_raft_has_leader == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.instance }} reaches the leader, but is not ready."
          runbook: docs/on-call.md#a-node-is-not-ready

      - alert: FermataFrequentElections
        # A restarted node replays this counter, which increase() would count again.
        expr: |
          max by (job) (fermata_raft_leader_changes_total)
          - max by (job) (fermata_raft_leader_changes_total offset 15m) > 5
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The leader changed more than five times in 15 minutes."
          runbook: docs/on-call.md#no-leader

      - alert: FermataNodeLagging
        expr: max by (job, peer) (fermata_raft_replication_lag_entries) > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.peer }} is over 1,000 log entries behind."
          runbook: docs/on-call.md#a-node-lags

      - alert: FermataVoterMissing
        expr: |
          max by (job) (fermata_raft_voters and fermata_raft_is_leader == 1)
          < count by (job) (fermata_raft_term)
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "A running node has not become a voter."
          runbook: docs/on-call.md#a-node-is-not-ready

      - alert: FermataSlowDisk
        expr: histogram_quantile(0.99, rate(fermata_wal_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Over 1% of log syncs on {{ $labels.instance }} exceed 100 ms."
          runbook: docs/on-call.md#a-node-lags

      - alert: FermataDiskAlmostFull
        expr: |
          fermata_disk_available_bytes < 0.1 * fermata_disk_capacity_bytes
          or fermata_disk_available_bytes < 2 * fermata_snapshot_bytes
          or fermata_disk_almost_full == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is almost full."
          runbook: docs/on-call.md#a-disk-is-full

      - alert: FermataDiskStalled
        expr: fermata_disk_sync_wait_seconds > 3
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} completes no sync."
          runbook: docs/on-call.md#a-disk-is-stalled

      - alert: FermataPeerUnreachable
        expr: max by (job) (fermata_cluster_problems{code="peer_unreachable"}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A node cannot connect to another that is running."
          runbook: docs/on-call.md#nodes-cannot-connect

      - alert: FermataWrongTime
        expr: max by (job) (fermata_cluster_problems{code="wrong_time"}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Cluster time differs from the clocks of the nodes."
          runbook: docs/on-call.md#clock-skew

      - alert: FermataClockSkew
        expr: max by (job, peer) (abs(fermata_peer_clock_offset_seconds)) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The clocks of node {{ $labels.peer }} and the leader differ by over a second."
          runbook: docs/on-call.md#clock-skew

      - alert: FermataCertificateExpiring
        expr: fermata_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within 14 days."
          runbook: docs/on-call.md#a-certificate-is-expiring

      - alert: FermataCertificateReloadFailing
        expr: fermata_certificate_reload_failing == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot load its new certificate files."
          runbook: docs/on-call.md#a-certificate-is-expiring

      - alert: FermataInvariantViolated
        # Not increase(): a node may count one before its first scrape, and the damage stays.
        expr: fermata_invariant_violations_total > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has found its state inconsistent."
          runbook: docs/on-call.md#an-invariant-is-violated

      - alert: FermataMixedVersions
        # Nodes of the first release have no build_info, and count as one more version.
        expr: |
          count by (job) (count by (job, version) (
            fermata_build_info or on (job, instance) fermata_raft_term
          )) > 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The nodes run different versions."
          runbook: docs/on-call.md#the-nodes-run-different-versions

      - alert: FermataServerErrors
        expr: |
          sum by (job) (rate(fermata_http_requests_total{code=~"5.."}[5m]))
          / sum by (job) (rate(fermata_http_requests_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Over 5% of API requests get a 5xx response."
          runbook: docs/on-call.md#requests-fail

      - alert: FermataQueueGrowing
        expr: |
          max by (job) (delta(fermata_jobs{state="queued"}[10m]) and on (job, instance) fermata_raft_is_leader == 1) > 0
          and max by (job) (fermata_oldest_queued_job_age_seconds and fermata_raft_is_leader == 1) > 900
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The backlog keeps growing, and a job has waited over 15 minutes."
          runbook: docs/on-call.md#a-queue-keeps-growing

      - alert: FermataNoWorkers
        expr: |
          max by (job) (
            fermata_workers{state="online"} == 0
            and on (job, instance) fermata_workers{state="offline"} > 0
            and on (job, instance) fermata_jobs{state="queued"} > 0
            and on (job, instance) fermata_raft_is_leader == 1
          )
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Jobs are queued, and every enabled worker is offline."
          runbook: docs/on-call.md#workers-are-offline

      - alert: FermataWorkRefused
        expr: sum by (job) (increase(fermata_cluster_full_total[5m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "The cluster is full, and refuses new jobs, permits or takes."
          runbook: docs/on-call.md#the-cluster-is-full

      - alert: FermataMemoryBudgetAlmostUsed
        expr: |
          max by (job) (
            (
              fermata_memory_unfinished_bytes + fermata_memory_tenant_bytes + fermata_memory_receipt_bytes
              or fermata_memory_unfinished_bytes
            ) / fermata_memory_budget_bytes and fermata_raft_is_leader == 1
          ) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Unfinished jobs, tenants and receipts use over 80% of the memory budget."
          runbook: docs/on-call.md#the-cluster-is-full

      - alert: FermataTenantMemoryAlmostUsed
        expr: max by (job) (fermata_tenant_memory_ratio and fermata_raft_is_leader == 1) > 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The tenants of a quota use over 80% of their memory."
          runbook: docs/on-call.md#a-quota-has-too-many-tenants

      - alert: FermataBudgetRunningOut
        # Needs --metrics-pools. The series exists only while the rate runs out before it resets.
        expr: |
          min by (job, pool, unit, period) (
            fermata_pool_budget_runs_out_seconds and on (job, instance) fermata_raft_is_leader == 1
          )
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "At its current pace, {{ $labels.pool }} uses up its {{ $labels.unit }} before the {{ $labels.period }} ends."
          runbook: docs/on-call.md#a-budget-is-running-out

      - alert: FermataJobsFailing
        # The cluster's total stands in while no pool is named, as without --metrics-pools.
        expr: |
          max by (job, pool) (fermata_pool_recent_failures and on (job, instance) fermata_raft_is_leader == 1) >= 10
          or on (job) max by (job) (fermata_recent_failures and fermata_raft_is_leader == 1) >= 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Ten or more jobs{{ with $labels.pool }} of {{ . }}{{ end }} failed within a day and were not rerun."
          runbook: docs/on-call.md#jobs-are-failing

      - alert: FermataScheduledRunMissed
        # Not increase(): after an outage, there are no earlier samples to compare with.
        expr: time() - max by (job) (fermata_scheduled_run_last_missed_timestamp_seconds > 0) < 3600
        labels:
          severity: warning
        annotations:
          summary: "A scheduled run was missed, skipped or rejected within the last hour."
          runbook: docs/on-call.md#a-scheduled-job-did-not-run

      - alert: FermataScheduledJobOverdue
        expr: max by (job) (fermata_scheduled_job_overdue_seconds and fermata_raft_is_leader == 1) > 900
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A scheduled job has not started 15 minutes after its due time."
          runbook: docs/on-call.md#a-scheduled-job-did-not-run

      - alert: FermataPoolMetricsHidden
        expr: max by (job) (fermata_pool_metrics_hidden) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Scrapes lack a viewer key, so pool metrics and their alerts are missing."
          runbook: docs/on-call.md#pool-metrics-are-hidden
