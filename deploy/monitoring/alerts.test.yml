# Run with: promtool test rules alerts.test.yml
# Each alert must be silent at 20 minutes, just short of its condition, and fire later.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: fermata_raft_has_leader{job="fermata",instance="a"}
        values: 1x20 0x60
      - series: fermata_raft_has_leader{job="fermata",instance="b"}
        values: 0x80
    alert_rule_test:
      - {alertname: FermataNoLeader, eval_time: 20m, exp_alerts: []}
      - alertname: FermataNoLeader
        eval_time: 23m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "critical"}
            exp_annotations:
              summary: The cluster has no leader, so no job can start.
              runbook: docs/on-call.md#no-leader

  - interval: 1m
    input_series:
      - series: up{job="fermata",instance="a"}
        values: 1x80
      - series: up{job="fermata",instance="b"}
        values: 0x80
      - series: up{job="fermata",instance="c"}
        values: 1x20 0x60
    alert_rule_test:
      - {alertname: FermataMajorityDown, eval_time: 20m, exp_alerts: []}
      - alertname: FermataMajorityDown
        eval_time: 24m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "critical"}
            exp_annotations:
              summary: Half or more of the nodes are down.
              runbook: docs/on-call.md#a-majority-is-lost

  - interval: 1m
    input_series:
      - series: up{job="fermata",instance="a"}
        values: 1x17 0 0 0 0x60
      - series: up{job="fermata",instance="b"}
        values: 1x80
    alert_rule_test:
      - {alertname: FermataNodeDown, eval_time: 20m, exp_alerts: []}
      - alertname: FermataNodeDown
        eval_time: 24m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning", instance: "a"}
            exp_annotations:
              summary: Node a is down or cut off.
              runbook: docs/on-call.md#a-node-is-down

  - interval: 1m
    input_series:
      - series: fermata_raft_has_leader{job="fermata",instance="a"}
        values: 1x17 0x60
      - series: fermata_raft_has_leader{job="fermata",instance="b"}
        values: 1x80
    alert_rule_test:
      - {alertname: FermataNodeDown, eval_time: 20m, exp_alerts: []}
      - alertname: FermataNodeDown
        eval_time: 24m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning", instance: "a"}
            exp_annotations:
              summary: Node a is down or cut off.
              runbook: docs/on-call.md#a-node-is-down

  - interval: 1m
    input_series:
      - series: fermata_raft_leader_changes_total{job="fermata",instance="a"}
        values: 50x20 51+1x60
      - series: fermata_raft_leader_changes_total{job="fermata",instance="b"}
        values: 50x15 40 50x60
    alert_rule_test:
      - {alertname: FermataFrequentElections, eval_time: 20m, exp_alerts: []}
      - alertname: FermataFrequentElections
        eval_time: 28m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: The leader changed more than five times in 15 minutes.
              runbook: docs/on-call.md#no-leader

  - interval: 1m
    input_series:
      - series: fermata_raft_replication_lag_entries{job="fermata",instance="a",peer="2"}
        values: 900x20 1100x60
    alert_rule_test:
      - {alertname: FermataNodeLagging, eval_time: 20m, exp_alerts: []}
      - alertname: FermataNodeLagging
        eval_time: 27m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning", peer: "2"}
            exp_annotations:
              summary: Node 2 is over 1,000 log entries behind.
              runbook: docs/on-call.md#a-node-lags

  - interval: 1m
    input_series:
      - series: fermata_raft_is_leader{job="fermata",instance="a"}
        values: 1x90
      - series: fermata_raft_voters{job="fermata",instance="a"}
        values: 2x20 1x60
      - series: fermata_raft_term{job="fermata",instance="a"}
        values: 1x80
      - series: fermata_raft_term{job="fermata",instance="b"}
        values: 1x80
    alert_rule_test:
      - {alertname: FermataVoterMissing, eval_time: 20m, exp_alerts: []}
      - alertname: FermataVoterMissing
        eval_time: 52m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: A running node has not become a voter.
              runbook: docs/on-call.md#a-node-is-not-ready

  - interval: 1m
    input_series:
      - series: fermata_wal_fsync_duration_seconds_bucket{job="fermata",instance="a",le="0.1"}
        values: 0+100x20 2090+90x60
      - series: fermata_wal_fsync_duration_seconds_bucket{job="fermata",instance="a",le="0.25"}
        values: 0+100x80
      - series: fermata_wal_fsync_duration_seconds_bucket{job="fermata",instance="a",le="+Inf"}
        values: 0+100x80
    alert_rule_test:
      - {alertname: FermataSlowDisk, eval_time: 20m, exp_alerts: []}
      - alertname: FermataSlowDisk
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning", instance: "a"}
            exp_annotations:
              summary: Over 1% of log syncs on a exceed 100 ms.
              runbook: docs/on-call.md#a-node-lags

  - interval: 1m
    input_series:
      - series: fermata_disk_available_bytes{job="fermata",instance="a"}
        values: 11x20 9x60
      - series: fermata_disk_capacity_bytes{job="fermata",instance="a"}
        values: 100x80
    alert_rule_test:
      - {alertname: FermataDiskAlmostFull, eval_time: 20m, exp_alerts: []}
      - alertname: FermataDiskAlmostFull
        eval_time: 27m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "critical", instance: "a"}
            exp_annotations:
              summary: The disk of a is almost full.
              runbook: docs/on-call.md#a-disk-is-full

  - interval: 1m
    input_series:
      - series: fermata_disk_available_bytes{job="fermata",instance="a"}
        values: 50x80
      - series: fermata_disk_capacity_bytes{job="fermata",instance="a"}
        values: 100x80
      - series: fermata_snapshot_bytes{job="fermata",instance="a"}
        values: 20x20 30x60
    alert_rule_test:
      - {alertname: FermataDiskAlmostFull, eval_time: 20m, exp_alerts: []}
      - alertname: FermataDiskAlmostFull
        eval_time: 27m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "critical", instance: "a"}
            exp_annotations:
              summary: The disk of a is almost full.
              runbook: docs/on-call.md#a-disk-is-full

  - interval: 1m
    input_series:
      - series: fermata_disk_almost_full{job="fermata",instance="a"}
        values: 0x20 1x60
    alert_rule_test:
      - {alertname: FermataDiskAlmostFull, eval_time: 20m, exp_alerts: []}
      - alertname: FermataDiskAlmostFull
        eval_time: 27m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "critical", instance: "a"}
            exp_annotations:
              summary: The disk of a is almost full.
              runbook: docs/on-call.md#a-disk-is-full

  - interval: 1m
    input_series:
      - series: fermata_cluster_full_total{job="fermata",instance="a"}
        values: 0x20 3x20
    alert_rule_test:
      - {alertname: FermataWorkRefused, eval_time: 20m, exp_alerts: []}
      - alertname: FermataWorkRefused
        eval_time: 21m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "critical"}
            exp_annotations:
              summary: The cluster is full, and refuses new jobs, permits or takes.
              runbook: docs/on-call.md#the-cluster-is-full
      - {alertname: FermataWorkRefused, eval_time: 30m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: fermata_disk_sync_wait_seconds{job="fermata",instance="a"}
        values: 2x20 60+60x60
    alert_rule_test:
      - {alertname: FermataDiskStalled, eval_time: 20m, exp_alerts: []}
      - alertname: FermataDiskStalled
        eval_time: 24m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "critical", instance: "a"}
            exp_annotations:
              summary: The disk of a completes no sync.
              runbook: docs/on-call.md#a-disk-is-stalled

  - interval: 1m
    input_series:
      - series: fermata_cluster_problems{job="fermata",instance="a",code="peer_unreachable"}
        values: 0x20 1x60
    alert_rule_test:
      - {alertname: FermataPeerUnreachable, eval_time: 20m, exp_alerts: []}
      - alertname: FermataPeerUnreachable
        eval_time: 24m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: A node cannot connect to another that is running.
              runbook: docs/on-call.md#nodes-cannot-connect

  - interval: 1m
    input_series:
      - series: fermata_cluster_problems{job="fermata",instance="a",code="wrong_time"}
        values: 0x20 1x60
    alert_rule_test:
      - {alertname: FermataWrongTime, eval_time: 20m, exp_alerts: []}
      - alertname: FermataWrongTime
        eval_time: 24m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: Cluster time differs from the clocks of the nodes.
              runbook: docs/on-call.md#clock-skew

  - interval: 1m
    input_series:
      - series: fermata_peer_clock_offset_seconds{job="fermata",instance="a",peer="2"}
        values: 0.9x20 -2x60
    alert_rule_test:
      - {alertname: FermataClockSkew, eval_time: 20m, exp_alerts: []}
      - alertname: FermataClockSkew
        eval_time: 27m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning", peer: "2"}
            exp_annotations:
              summary: The clocks of node 2 and the leader differ by over a second.
              runbook: docs/on-call.md#clock-skew

  - interval: 1m
    input_series:
      - series: fermata_certificate_expiry_timestamp_seconds{job="fermata",instance="a",certificate="node"}
        values: 1210800x80
    alert_rule_test:
      - {alertname: FermataCertificateExpiring, eval_time: 20m, exp_alerts: []}
      - alertname: FermataCertificateExpiring
        eval_time: 27m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning", instance: "a", certificate: "node"}
            exp_annotations:
              summary: The node certificate of a expires within 14 days.
              runbook: docs/on-call.md#a-certificate-is-expiring

  - interval: 1m
    input_series:
      - series: fermata_certificate_reload_failing{job="fermata",instance="a"}
        values: 0x20 1x60
    alert_rule_test:
      - {alertname: FermataCertificateReloadFailing, eval_time: 20m, exp_alerts: []}
      - alertname: FermataCertificateReloadFailing
        eval_time: 27m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning", instance: "a"}
            exp_annotations:
              summary: a cannot load its new certificate files.
              runbook: docs/on-call.md#a-certificate-is-expiring

  - interval: 1m
    input_series:
      - series: fermata_build_info{job="fermata",instance="a",version="1"}
        values: 1x80
      - series: fermata_build_info{job="fermata",instance="b",version="2"}
        values: 1x80
    alert_rule_test:
      - {alertname: FermataMixedVersions, eval_time: 20m, exp_alerts: []}
      - alertname: FermataMixedVersions
        eval_time: 61m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: The nodes run different versions.
              runbook: docs/on-call.md#the-nodes-run-different-versions

  - interval: 1m
    input_series:
      - series: fermata_build_info{job="fermata",instance="a",version="1"}
        values: 1x80
      - series: fermata_raft_term{job="fermata",instance="b"}
        values: 1x80
    alert_rule_test:
      - {alertname: FermataMixedVersions, eval_time: 20m, exp_alerts: []}
      - alertname: FermataMixedVersions
        eval_time: 61m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: The nodes run different versions.
              runbook: docs/on-call.md#the-nodes-run-different-versions

  - interval: 1m
    input_series:
      - series: fermata_http_requests_total{job="fermata",instance="a",code="429"}
        values: 0+100x80
      - series: fermata_http_requests_total{job="fermata",instance="a",code="503"}
        values: 0+1x20 40+20x60
    alert_rule_test:
      - {alertname: FermataServerErrors, eval_time: 20m, exp_alerts: []}
      - alertname: FermataServerErrors
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: Over 5% of API requests get a 5xx response.
              runbook: docs/on-call.md#requests-fail

  - interval: 1m
    input_series:
      - series: fermata_raft_is_leader{job="fermata",instance="a"}
        values: 1x90
      - series: fermata_jobs{job="fermata",instance="a",state="queued"}
        values: 50x20 60+10x60
      - series: fermata_oldest_queued_job_age_seconds{job="fermata",instance="a"}
        values: 1000x80
    alert_rule_test:
      - {alertname: FermataQueueGrowing, eval_time: 20m, exp_alerts: []}
      - alertname: FermataQueueGrowing
        eval_time: 38m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: The backlog keeps growing, and a job has waited over 15 minutes.
              runbook: docs/on-call.md#a-queue-keeps-growing

  - interval: 1m
    input_series:
      - series: fermata_raft_is_leader{job="fermata",instance="a"}
        values: 1x90
      - series: fermata_workers{job="fermata",instance="a",state="online"}
        values: 0x80
      - series: fermata_workers{job="fermata",instance="a",state="offline"}
        values: 0x20 1x60
      - series: fermata_jobs{job="fermata",instance="a",state="queued"}
        values: 5x80
    alert_rule_test:
      - {alertname: FermataNoWorkers, eval_time: 20m, exp_alerts: []}
      - alertname: FermataNoWorkers
        eval_time: 27m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "critical"}
            exp_annotations:
              summary: Jobs are queued, and every enabled worker is offline.
              runbook: docs/on-call.md#workers-are-offline

  - interval: 1m
    input_series:
      - series: fermata_raft_is_leader{job="fermata",instance="a"}
        values: 1x90
      - series: fermata_memory_unfinished_bytes{job="fermata",instance="a"}
        values: 49x20 51x60
      - series: fermata_memory_tenant_bytes{job="fermata",instance="a"}
        values: 20x80
      - series: fermata_memory_receipt_bytes{job="fermata",instance="a"}
        values: 10x80
      - series: fermata_tenant_memory_ratio{job="fermata",instance="a"}
        values: 0.79x20 0.81x60
      - series: fermata_memory_budget_bytes{job="fermata",instance="a"}
        values: 100x80
    alert_rule_test:
      - {alertname: FermataMemoryBudgetAlmostUsed, eval_time: 20m, exp_alerts: []}
      - alertname: FermataMemoryBudgetAlmostUsed
        eval_time: 27m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: Unfinished jobs, tenants and receipts use over 80% of the memory budget.
              runbook: docs/on-call.md#the-cluster-is-full
      - {alertname: FermataTenantMemoryAlmostUsed, eval_time: 20m, exp_alerts: []}
      - alertname: FermataTenantMemoryAlmostUsed
        eval_time: 23m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: The tenants of a quota use over 80% of their memory.
              runbook: docs/on-call.md#a-quota-has-too-many-tenants

  - interval: 1m
    input_series:
      - series: fermata_node_ready{job="fermata",instance="a"}
        values: 1x6 0x74
      - series: fermata_raft_has_leader{job="fermata",instance="a"}
        values: 1x80
      - series: fermata_node_ready{job="fermata",instance="b"}
        values: 0x80
      - series: fermata_raft_has_leader{job="fermata",instance="b"}
        values: 0x80
    alert_rule_test:
      - {alertname: FermataNodeNotReady, eval_time: 20m, exp_alerts: []}
      - alertname: FermataNodeNotReady
        eval_time: 24m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning", instance: "a"}
            exp_annotations:
              summary: Node a reaches the leader, but is not ready.
              runbook: docs/on-call.md#a-node-is-not-ready

  # The target that is down is not needed until the quorum is lost.
  - interval: 1m
    input_series:
      - series: up{job="fermata",instance="a"}
        values: 1x80
      - series: up{job="fermata",instance="b"}
        values: 0x80
      - series: fermata_node_ready{job="fermata",instance="a"}
        values: 1x20 0x60
    alert_rule_test:
      - {alertname: FermataMajorityDown, eval_time: 20m, exp_alerts: []}
      - alertname: FermataMajorityDown
        eval_time: 24m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "critical"}
            exp_annotations:
              summary: Half or more of the nodes are down.
              runbook: docs/on-call.md#a-majority-is-lost

  - interval: 1m
    input_series:
      - series: fermata_raft_is_leader{job="fermata",instance="a"}
        values: 1x120
      - series: fermata_pool_budget_runs_out_seconds{job="fermata",instance="a",pool="cap:llm",unit="tokens",period="month"}
        values: 90000x10 stale _x9 90000x90
      - series: fermata_pool_budget_runs_out_seconds{job="fermata",instance="b",pool="cap:lagging",unit="tokens",period="day"}
        values: 0x120
    alert_rule_test:
      - {alertname: FermataBudgetRunningOut, eval_time: 20m, exp_alerts: []}
      - alertname: FermataBudgetRunningOut
        eval_time: 55m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning", pool: "cap:llm", unit: "tokens", period: "month"}
            exp_annotations:
              summary: At its current pace, cap:llm uses up its tokens before the month ends.
              runbook: docs/on-call.md#a-budget-is-running-out

  - interval: 1m
    input_series:
      - series: fermata_raft_is_leader{job="fermata",instance="a"}
        values: 1x120
      - series: fermata_pool_recent_failures{job="fermata",instance="a",pool="event:sync"}
        values: 9x20 500x90
      - series: fermata_recent_failures{job="fermata",instance="a"}
        values: 9x20 500x90
    alert_rule_test:
      - {alertname: FermataJobsFailing, eval_time: 20m, exp_alerts: []}
      - alertname: FermataJobsFailing
        eval_time: 55m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning", pool: "event:sync"}
            exp_annotations:
              summary: Ten or more jobs of event:sync failed within a day and were not rerun.
              runbook: docs/on-call.md#jobs-are-failing

  - interval: 1m
    input_series:
      - series: fermata_raft_is_leader{job="fermata",instance="a"}
        values: 1x120
      - series: fermata_recent_failures{job="fermata",instance="a"}
        values: 9x20 10x90
    alert_rule_test:
      - {alertname: FermataJobsFailing, eval_time: 20m, exp_alerts: []}
      - alertname: FermataJobsFailing
        eval_time: 55m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: Ten or more jobs failed within a day and were not rerun.
              runbook: docs/on-call.md#jobs-are-failing

  - interval: 1m
    input_series:
      # The cluster is down from minute 20 to 40.
      - series: fermata_scheduled_run_last_missed_timestamp_seconds{job="fermata",instance="a"}
        values: 0x19 _x20 2400x80
    alert_rule_test:
      - {alertname: FermataScheduledRunMissed, eval_time: 19m, exp_alerts: []}
      - alertname: FermataScheduledRunMissed
        eval_time: 41m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: A scheduled run was missed, skipped or rejected within the last hour.
              runbook: docs/on-call.md#a-scheduled-job-did-not-run
      - {alertname: FermataScheduledRunMissed, eval_time: 101m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: fermata_raft_is_leader{job="fermata",instance="a"}
        values: 1x60
      - series: fermata_scheduled_job_overdue_seconds{job="fermata",instance="a"}
        values: 0+60x30 0x29
    alert_rule_test:
      - {alertname: FermataScheduledJobOverdue, eval_time: 15m, exp_alerts: []}
      - alertname: FermataScheduledJobOverdue
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: A scheduled job has not started 15 minutes after its due time.
              runbook: docs/on-call.md#a-scheduled-job-did-not-run
      - {alertname: FermataScheduledJobOverdue, eval_time: 35m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: fermata_pool_metrics_hidden{job="fermata",instance="a"}
        values: _x18 1x60
    alert_rule_test:
      - {alertname: FermataPoolMetricsHidden, eval_time: 20m, exp_alerts: []}
      - alertname: FermataPoolMetricsHidden
        eval_time: 24m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning"}
            exp_annotations:
              summary: Scrapes lack a viewer key, so pool metrics and their alerts are missing.
              runbook: docs/on-call.md#pool-metrics-are-hidden

  - interval: 1m
    input_series:
      - series: fermata_invariant_violations_total{job="fermata",instance="a"}
        values: 0x20 1x60
    alert_rule_test:
      - {alertname: FermataInvariantViolated, eval_time: 20m, exp_alerts: []}
      - alertname: FermataInvariantViolated
        eval_time: 80m
        exp_alerts:
          - exp_labels: {job: "fermata", severity: "warning", instance: "a"}
            exp_annotations:
              summary: a has found its state inconsistent.
              runbook: docs/on-call.md#an-invariant-is-violated
