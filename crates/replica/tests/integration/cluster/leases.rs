//! Lease renewal and expiry (S41, S42, S46).

use crate::cluster::harness::{
    Cluster, DEADLINE, eventually, holder, is_leader, node_id, propose, submit, worker,
};
use fermata_pool::command::{Command, Executor, Holder, JobRequest, Settings};
use fermata_pool::limits::{Limit, LimitKind, RetryLimit};
use fermata_pool::outcome::{JobStatus, Outcome, Reason, Refusal};
use fermata_pool::time::Instant;
use fermata_replica::{HeardError, ProposeError, Replica};
use std::time::Duration;
use tokio::task::JoinSet;

async fn use_shortest_leases(cluster: &Cluster) -> Settings {
    let settings = Settings {
        server_timeout_s: 1,
        job_timeout_s: 1,
        lease_s: 1,
        ..Settings::default()
    };
    put_settings(cluster, &settings).await;
    settings
}

async fn put_settings(cluster: &Cluster, settings: &Settings) {
    let settings = Command::PutSettings {
        settings: Box::new(settings.clone()),
        if_revision: None,
    };
    propose(cluster, &settings).await;
}

fn online(replica: &Replica, worker: &str) -> bool {
    replica.read(|state| state.worker(worker).is_some_and(|row| row.online))
}

fn job_status(replica: &Replica, job: &str) -> Option<JobStatus> {
    replica.read(|state| state.job_status(job))
}

#[tokio::test(flavor = "multi_thread")]
async fn only_first_renewal_of_a_term_is_logged() {
    let cluster = Cluster::with_nodes(3).await;
    propose(&cluster, &worker("s1")).await;
    let leader = cluster.leader().await;
    let lease = leader
        .worker_heard(holder("s1"))
        .await
        .expect("the renewal succeeds");
    assert_eq!(lease.whole(), Duration::from_secs(150));
    assert!(online(&leader, "s1"));
    let before = leader.status().last_log;
    for _ in 0..20 {
        leader
            .worker_heard(holder("s1"))
            .await
            .expect("the renewal succeeds");
    }
    assert_eq!(leader.status().last_log, before, "renewals stay in memory");

    let to = node_id(&cluster.follower().await);
    assert_eq!(leader.transfer(Some(to)).await, Ok(to));
    let next = cluster.leader().await;
    let before = next.status().last_log;
    for _ in 0..3 {
        next.worker_heard(holder("s1"))
            .await
            .expect("the renewal succeeds");
    }
    let written = next.status().last_log.unwrap_or(0) - before.unwrap_or(0);
    assert_eq!(
        written, 1,
        "the first renewal that a leader gets is committed"
    );
}

/// An unknown worker's first renewal is committed before its reports.
#[tokio::test(flavor = "multi_thread")]
async fn reports_renew_worker_lease() {
    let cluster = Cluster::with_nodes(3).await;
    propose(&cluster, &worker("s1")).await;
    let leader = cluster.leader().await;
    let reported = |incarnation: &str, job: &str| {
        let from = Holder {
            incarnation: incarnation.into(),
            ..holder("s1")
        };
        let started = Command::Started {
            job: job.into(),
            attempt: 1,
            from: Some(from.clone()),
        };
        let leader = leader.clone();
        async move { leader.worker_reported(from, vec![started]).await }
    };
    let written = || leader.status().last_log.unwrap_or(0);
    let before = written();
    let (lease, outcomes) = reported("i1", "nobody")
        .await
        .expect("the renewal succeeds");
    assert_eq!(lease.whole(), Duration::from_secs(150));
    assert_eq!(outcomes, [Outcome::Refused(Refusal::UnknownJob)]);
    assert!(online(&leader, "s1"));
    assert_eq!(written() - before, 2, "the first renewal and the report");

    propose(&cluster, &submit("j1")).await;
    let before = written();
    let (_, outcomes) = reported("i1", "j1").await.expect("the renewal succeeds");
    assert!(matches!(&outcomes[..], [Outcome::Job(_)]), "{outcomes:?}");
    assert_eq!(written() - before, 1, "only the report");
    let (_, none) = leader
        .worker_reported(holder("s1"), Vec::new())
        .await
        .expect("the renewal succeeds");
    assert_eq!(none, []);
    assert_eq!(written() - before, 1);

    reported("i2", "nobody")
        .await
        .expect("a newer incarnation takes over");
    propose(&cluster, &submit("j2")).await;
    let old = reported("i1", "j2").await;
    assert_eq!(old, Err(HeardError::Refused(Refusal::Superseded)));
    assert!(
        matches!(job_status(&leader, "j2"), Some(JobStatus::Starting { .. })),
        "the report must be ignored"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn renewals_of_many_workers_are_batched() {
    let cluster = Cluster::with_nodes(3).await;
    let workers: Vec<String> = (0..2_000).map(|number| format!("s{number}")).collect();
    let until = tokio::time::Instant::now() + DEADLINE;
    let written = loop {
        if let Some(written) = entries_of_renewals(&cluster.leader().await, &workers).await {
            break written;
        }
        assert!(
            tokio::time::Instant::now() < until,
            "the leader keeps changing"
        );
    };
    assert!(written[0] <= 200, "{written:?}");
    assert_eq!(written[1], 0, "later renewals are not committed");
}

/// The number of entries written by each of two rounds of renewals, or `None` if the leader
/// changed.
async fn entries_of_renewals(leader: &Replica, workers: &[String]) -> Option<[u64; 2]> {
    let term = leader.status().term;
    let defined = workers.iter().map(|id| worker(id)).collect();
    leader.propose_all(defined).await.ok()?;
    let mut written = [0; 2];
    for entries in &mut written {
        let before = leader.status().last_log.unwrap_or(0);
        let mut renewal = JoinSet::new();
        for id in workers {
            let (leader, holder) = (leader.clone(), holder(id));
            renewal.spawn(async move { leader.worker_heard(holder).await });
        }
        while let Some(lease) = renewal.join_next().await {
            match lease {
                Ok(Ok(_)) => {}
                Ok(Err(HeardError::Propose(_))) => return None,
                other => panic!("{other:?}"),
            }
        }
        *entries = leader.status().last_log.unwrap_or(0) - before;
    }
    (leader.status().term == term).then_some(written)
}

#[tokio::test(flavor = "multi_thread")]
async fn long_poll_renews_lease_from_arrival() {
    let cluster = Cluster::with_nodes(3).await;
    propose(&cluster, &worker("s1")).await;
    let leader = cluster.leader().await;
    let before = leader.status().last_log.unwrap_or(0);
    for round in 0..3 {
        let arrived_at = tokio::time::Instant::now();
        let arrival = leader.worker_came(&holder("s1"));
        assert_eq!(arrival.is_known, round > 0, "round {round}");
        if round == 2 {
            let is_confirmed = || leader.copy_age() < arrived_at.elapsed();
            eventually("a majority has answered a heartbeat since", is_confirmed).await;
        }
        let renewal = leader.worker_heard_at(holder("s1"), arrival).await;
        assert_eq!(renewal.expect("the renewal succeeds"), arrival.lease);
        let written = leader.status().last_log.unwrap_or(0) - before;
        assert_eq!(written, 1, "round {round}: only the first is committed");
    }
    // If the settings change during the poll, the shorter lease is granted.
    let (long, short) = (Settings::default(), use_shortest_leases(&cluster).await);
    for (before, then) in [(&short, &long), (&long, &short)] {
        put_settings(&cluster, before).await;
        let arrival = leader.worker_came(&holder("s1"));
        put_settings(&cluster, then).await;
        let renewal = leader.worker_heard_at(holder("s1"), arrival).await;
        assert_eq!(
            renewal.expect("the renewal succeeds").whole(),
            Duration::from_secs(2)
        );
    }
    let follower = cluster.follower().await;
    let arrival = follower.worker_came(&holder("s1"));
    assert!(!arrival.is_known, "a follower tracks no leases");
    let on_follower = follower.worker_heard_at(holder("s1"), arrival).await;
    assert!(
        matches!(
            on_follower,
            Err(HeardError::Propose(ProposeError::NotLeader { .. }))
        ),
        "{on_follower:?}"
    );
}

/// Submits a job that the worker of `s1` confirms.
async fn start(cluster: &Cluster, job: &str) {
    propose(cluster, &submit(job)).await;
    let started = Command::Started {
        job: job.into(),
        attempt: 1,
        from: Some(holder("s1")),
    };
    let Outcome::Job(job) = propose(cluster, &started).await else {
        panic!("the start must be confirmed");
    };
    assert!(matches!(job.status, JobStatus::Active { .. }));
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_worker_goes_offline_and_loses_jobs() {
    let cluster = Cluster::with_nodes(3).await;
    use_shortest_leases(&cluster).await;
    propose(&cluster, &worker("s1")).await;
    let leader = cluster.leader().await;
    leader
        .worker_heard(holder("s1"))
        .await
        .expect("the renewal succeeds");
    start(&cluster, "j1").await;
    eventually("the server is offline", || !online(&leader, "s1")).await;
    assert!(matches!(
        job_status(&leader, "j1"),
        Some(JobStatus::Active { .. })
    ));
    let lost = JobStatus::Aborted {
        reason: Reason::WorkerLost,
    };
    eventually("its job is lost", || {
        job_status(&leader, "j1") == Some(lost.clone())
    })
    .await;
    let before = leader.status().last_log;
    leader
        .worker_heard(holder("s1"))
        .await
        .expect("the renewal succeeds");
    assert!(online(&leader, "s1"));
    assert_ne!(leader.status().last_log, before, "its return is committed");
}

/// Starts `j1` on a worker whose lease uses `job_timeout_s`, then restores the shortest leases.
/// Returns the leader and the time of the grant.
async fn grant_lease_then_shorten(cluster: &Cluster, job_timeout_s: u32) -> (Replica, Instant) {
    let shorter = use_shortest_leases(cluster).await;
    let longer = Settings {
        job_timeout_s,
        ..shorter.clone()
    };
    put_settings(cluster, &longer).await;
    propose(cluster, &worker("s1")).await;
    let leader = cluster.leader().await;
    let granted_at = leader.now();
    let granted = leader.worker_heard(holder("s1")).await;
    let granted = granted.expect("the renewal succeeds").whole();
    assert_eq!(granted, Duration::from_secs(u64::from(job_timeout_s) + 1));
    start(cluster, "j1").await;
    put_settings(cluster, &shorter).await;
    (leader, granted_at)
}

/// Waits until the silent worker's job is lost, and returns that time.
async fn wait_until_lost(cluster: &Cluster, leader: &Replica, changes_leader: bool) -> Instant {
    if changes_leader {
        let to = node_id(&cluster.follower().await);
        assert_eq!(leader.transfer(Some(to)).await, Ok(to));
    }
    let leader = cluster.leader().await;
    eventually("its job is lost", || {
        job_status(&leader, "j1").is_some_and(|status| status.is_final())
    })
    .await;
    leader.now()
}

/// S41. A partitioned worker cannot learn of shorter timeouts, so it keeps its slots until the
/// granted lease ends.
#[tokio::test(flavor = "multi_thread")]
async fn shorter_timeouts_do_not_cut_granted_lease() {
    for changes_leader in [false, true] {
        let cluster = Cluster::with_nodes(3).await;
        let (leader, granted_at) = grant_lease_then_shorten(&cluster, 4).await;
        // The worker renews once more, and the response is lost.
        leader
            .worker_heard(holder("s1"))
            .await
            .expect("the renewal succeeds");
        let lost_at = wait_until_lost(&cluster, &leader, changes_leader).await;
        let kept_us = lost_at.since_us(granted_at);
        assert!(kept_us >= 5_000_000, "{kept_us} us, {changes_leader}");
    }
}

/// The acknowledgement also survives a leader change.
#[tokio::test(flavor = "multi_thread")]
async fn shorter_timeouts_apply_once_acknowledged() {
    for changes_leader in [false, true] {
        let cluster = Cluster::with_nodes(3).await;
        let (leader, _) = grant_lease_then_shorten(&cluster, 86_400).await;
        let arrival = leader.worker_came(&holder("s1"));
        assert_eq!(arrival.lease.whole(), Duration::from_secs(2));
        assert!(arrival.longest > Duration::from_secs(86_000));
        let granted = leader.worker_told(holder("s1"), arrival).await;
        assert_eq!(granted, Ok(()));
        let arrival = leader.worker_came(&holder("s1"));
        assert_eq!(arrival.longest, arrival.lease.whole());
        wait_until_lost(&cluster, &leader, changes_leader).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn renewing_worker_stays_online() {
    let cluster = Cluster::with_nodes(3).await;
    use_shortest_leases(&cluster).await;
    propose(&cluster, &worker("s1")).await;
    let leader = cluster.leader().await;
    let mut events = leader.events();
    leader
        .worker_heard(holder("s1"))
        .await
        .expect("the renewal succeeds");
    let began = leader.now();
    while leader.now().since_us(began) < 3_000_000 {
        leader
            .worker_heard(holder("s1"))
            .await
            .expect("the renewal succeeds");
        assert!(online(&leader, "s1"));
    }
    assert!(events.try_recv().is_ok(), "its first renewal");
    assert!(events.try_recv().is_err(), "later renewals write no entry");
}

#[tokio::test(flavor = "multi_thread")]
async fn renewal_without_lease_is_rejected() {
    let cluster = Cluster::with_nodes(3).await;
    let leader = cluster.leader().await;
    propose(&cluster, &worker("s1")).await;
    leader
        .worker_heard(holder("s1"))
        .await
        .expect("the renewal succeeds");
    let newer = Holder {
        incarnation: "i2".into(),
        ..holder("s1")
    };
    leader.worker_heard(newer).await.expect("a new incarnation");
    let old = leader.worker_heard(holder("s1")).await;
    assert_eq!(old, Err(HeardError::Refused(Refusal::Superseded)));
    let unknown = leader.caller_heard("nobody").await;
    assert_eq!(unknown, Err(HeardError::Refused(Refusal::UnknownJob)));
    let follower = cluster.follower().await;
    let on_follower = follower.worker_heard(holder("s1")).await;
    let not_leader = |error| matches!(error, HeardError::Propose(ProposeError::NotLeader { .. }));
    assert!(on_follower.is_err_and(not_leader));
}

/// Submits a job that its caller executes.
async fn submit_leased(cluster: &Cluster, job: &str, lease_s: u64, limits: Vec<Limit>) {
    let Command::Submit(request) = submit(job) else {
        panic!("expected a launch");
    };
    let request = JobRequest {
        executor: Some(Executor::Caller),
        lease_s: Some(lease_s),
        limits,
        ..*request
    };
    propose(cluster, &Command::Submit(Box::new(request))).await;
}

/// S41. The next leader must know of the renewal, or it could give away the slot of a running job.
#[tokio::test(flavor = "multi_thread")]
async fn confirmation_renews_lease() {
    let cluster = Cluster::with_nodes(3).await;
    submit_leased(&cluster, "j", 3_600, Vec::new()).await;
    let leader = cluster.leader().await;
    let to = node_id(&cluster.follower().await);
    assert_eq!(leader.transfer(Some(to)).await, Ok(to));
    let leader = cluster.leader().await;
    let Some(JobStatus::Starting { attempt, .. }) = job_status(&leader, "j") else {
        panic!("the job must be requeued and start again");
    };
    let started = Command::Started {
        job: "j".into(),
        attempt,
        from: None,
    };
    let seen = || leader.read(|state| state.leases().all(|lease| lease.seen));
    assert!(!seen(), "the lease is not renewed yet");
    propose(&cluster, &started).await;
    assert!(seen(), "the renewal is in the replicated state");
    let before = leader.status().last_log;
    leader
        .caller_heard("j")
        .await
        .expect("the renewal succeeds");
    assert_eq!(
        leader.status().last_log,
        before,
        "the next renewal stays in memory"
    );
}

/// S46. A retried job needs a lease even if its caller never contacted this leader. Otherwise a
/// dead caller's job would never end.
#[tokio::test(flavor = "multi_thread")]
async fn retried_job_lease_expires() {
    let cluster = Cluster::with_nodes(3).await;
    let retry = Limit {
        enabled: true,
        kind: LimitKind::Retry(RetryLimit {
            amount: 1,
            duration: 1,
            backoff: None,
        }),
    };
    submit_leased(&cluster, "j", 1, vec![retry]).await;
    let to = node_id(&cluster.follower().await);
    let leader = cluster.leader().await;
    assert_eq!(leader.transfer(Some(to)).await, Ok(to));
    let leader = cluster.leader().await;
    let expired = JobStatus::Aborted {
        reason: Reason::LeaseExpired,
    };
    eventually("the lease expires", || {
        job_status(&leader, "j") == Some(expired.clone())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn caller_keeps_job_while_renewing() {
    let cluster = Cluster::with_nodes(3).await;
    let leader = cluster.leader().await;
    for id in ["kept", "confirming", "left"] {
        submit_leased(&cluster, id, 1, Vec::new()).await;
    }
    let before = leader.status().last_log;
    leader
        .caller_heard("kept")
        .await
        .expect("the renewal succeeds");
    assert_eq!(
        leader.status().last_log,
        before,
        "launching was the first renewal"
    );
    let expired = JobStatus::Aborted {
        reason: Reason::LeaseExpired,
    };
    while job_status(&leader, "left") != Some(expired.clone()) {
        leader
            .caller_heard("kept")
            .await
            .expect("the renewal succeeds");
        leader.caller_came("confirming");
    }
    for id in ["kept", "confirming"] {
        assert!(!job_status(&leader, id).expect("the job exists").is_final());
    }
    let ended = leader.caller_heard("left").await;
    assert_eq!(ended, Err(HeardError::Refused(Refusal::Final)));
    eventually("the lease expires without renewals", || {
        job_status(&leader, "kept") == Some(expired.clone())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_without_quorum_rejects_renewals() {
    let mut cluster = Cluster::with_nodes(3).await;
    propose(&cluster, &worker("s1")).await;
    let leader = cluster.leader().await;
    leader
        .worker_heard(holder("s1"))
        .await
        .expect("the renewal succeeds");
    for node in 1..=3 {
        if node != node_id(&leader) {
            cluster.kill(node).await;
        }
    }
    let renewal = tokio::time::timeout(Duration::from_secs(5), leader.worker_heard(holder("s1")));
    let renewal = renewal.await.expect("in bounded time");
    assert!(
        matches!(renewal, Err(HeardError::Propose(_))),
        "{renewal:?}"
    );
    eventually("the leader steps down", || !is_leader(&leader)).await;
}
