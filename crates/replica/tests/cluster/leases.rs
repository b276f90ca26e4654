//! Lease renewal and expiry (S41, S42, S46).

use crate::harness::{
    Cluster, DEADLINE, eventually, holder, launch, leads, node_of, propose, server,
};
use fermata_pool::command::{Command, Executor, Holder, Launch, Settings};
use fermata_pool::limits::{Limit, LimitKind, RetryLimit};
use fermata_pool::outcome::{Outcome, Reason, Refusal, Standing};
use fermata_pool::time::Instant;
use fermata_replica::{HeardError, ProposeError, Replica};
use std::time::Duration;
use tokio::task::JoinSet;

/// The shortest leases that there are.
async fn impatient(cluster: &Cluster) -> Settings {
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

fn online(replica: &Replica, server: &str) -> bool {
    replica.read(|pool| pool.server(server).is_some_and(|row| row.online))
}

fn standing(replica: &Replica, job: &str) -> Option<Standing> {
    replica.read(|pool| pool.standing(job))
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_first_renewal_under_a_claim_is_written() {
    let cluster = Cluster::of(3).await;
    propose(&cluster, &server("s1")).await;
    let leader = cluster.leader().await;
    let lease = leader
        .server_heard(holder("s1"))
        .await
        .expect("it is heard");
    assert_eq!(lease.whole(), Duration::from_secs(150));
    assert!(online(&leader, "s1"));
    let before = leader.status().last_log;
    for _ in 0..20 {
        leader
            .server_heard(holder("s1"))
            .await
            .expect("it is heard");
    }
    assert_eq!(leader.status().last_log, before, "renewals stay in memory");

    let to = node_of(&cluster.follower().await);
    assert_eq!(leader.transfer(Some(to)).await, Ok(to));
    let next = cluster.leader().await;
    let before = next.status().last_log;
    for _ in 0..3 {
        next.server_heard(holder("s1")).await.expect("it is heard");
    }
    let written = next.status().last_log.unwrap_or(0) - before.unwrap_or(0);
    assert_eq!(
        written, 1,
        "the first renewal that a leader gets is committed"
    );
}

/// What a worker brings is its renewal as well; but not before the worker itself is known.
#[tokio::test(flavor = "multi_thread")]
async fn reports_renew_the_lease_of_who_brings_them() {
    let cluster = Cluster::of(3).await;
    propose(&cluster, &server("s1")).await;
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
        async move { leader.server_reported(from, vec![started]).await }
    };
    let written = || leader.status().last_log.unwrap_or(0);
    let before = written();
    let (lease, outcomes) = reported("i1", "nobody").await.expect("it is heard");
    assert_eq!(lease.whole(), Duration::from_secs(150));
    assert_eq!(outcomes, [Outcome::Refused(Refusal::UnknownJob)]);
    assert!(online(&leader, "s1"));
    assert_eq!(
        written() - before,
        2,
        "its first renewal, and what it brings"
    );

    propose(&cluster, &launch("j1")).await;
    let before = written();
    let (_, outcomes) = reported("i1", "j1").await.expect("it is heard");
    assert!(matches!(&outcomes[..], [Outcome::Job(_)]), "{outcomes:?}");
    assert_eq!(written() - before, 1, "what it brings");
    let (_, none) = leader
        .server_reported(holder("s1"), Vec::new())
        .await
        .expect("it is heard");
    assert_eq!(none, []);
    assert_eq!(written() - before, 1);

    reported("i2", "nobody")
        .await
        .expect("a newer one takes over");
    propose(&cluster, &launch("j2")).await;
    let old = reported("i1", "j2").await;
    assert_eq!(old, Err(HeardError::Refused(Refusal::Superseded)));
    assert!(
        matches!(standing(&leader, "j2"), Some(Standing::Starting { .. })),
        "it brought nothing"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn many_workers_share_rounds_and_entries() {
    let cluster = Cluster::of(3).await;
    let servers: Vec<String> = (0..2_000).map(|number| format!("s{number}")).collect();
    let until = tokio::time::Instant::now() + DEADLINE;
    let written = loop {
        if let Some(written) = entries_of_renewals(&cluster.leader().await, &servers).await {
            break written;
        }
        assert!(tokio::time::Instant::now() < until, "nobody leads for long");
    };
    assert!(written[0] <= 200, "{written:?}");
    assert_eq!(written[1], 0, "later renewals are not committed");
}

/// Entries that two rounds of renewals took; none: leadership moved meanwhile.
async fn entries_of_renewals(leader: &Replica, servers: &[String]) -> Option<[u64; 2]> {
    let term = leader.status().term;
    let defined = servers.iter().map(|id| server(id)).collect();
    leader.propose_all(defined).await.ok()?;
    let mut written = [0; 2];
    for entries in &mut written {
        let before = leader.status().last_log.unwrap_or(0);
        let mut heard = JoinSet::new();
        for id in servers {
            let (leader, holder) = (leader.clone(), holder(id));
            heard.spawn(async move { leader.server_heard(holder).await });
        }
        while let Some(lease) = heard.join_next().await {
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
async fn a_worker_that_is_answered_later_is_heard() {
    let cluster = Cluster::of(3).await;
    propose(&cluster, &server("s1")).await;
    let leader = cluster.leader().await;
    let before = leader.status().last_log.unwrap_or(0);
    for round in 0..3 {
        let came = tokio::time::Instant::now();
        let arrival = leader.server_came(&holder("s1"));
        assert_eq!(arrival.is_known, round > 0, "round {round}");
        if round == 2 {
            let is_confirmed = || leader.copy_age() < came.elapsed();
            eventually("a majority has answered a heartbeat since", is_confirmed).await;
        }
        let heard = leader.server_heard_at(holder("s1"), arrival).await;
        assert_eq!(heard.expect("it is heard"), arrival.lease);
        let written = leader.status().last_log.unwrap_or(0) - before;
        assert_eq!(written, 1, "round {round}: the first alone is committed");
    }
    // Its lease was kept by the settings under which it came.
    let (long, short) = (Settings::default(), impatient(&cluster).await);
    for (before, then) in [(&short, &long), (&long, &short)] {
        put_settings(&cluster, before).await;
        let arrival = leader.server_came(&holder("s1"));
        put_settings(&cluster, then).await;
        let heard = leader.server_heard_at(holder("s1"), arrival).await;
        assert_eq!(heard.expect("it is heard").whole(), Duration::from_secs(2));
    }
    let follower = cluster.follower().await;
    let arrival = follower.server_came(&holder("s1"));
    assert!(!arrival.is_known, "a follower knows nobody");
    let elsewhere = follower.server_heard_at(holder("s1"), arrival).await;
    assert!(
        matches!(
            elsewhere,
            Err(HeardError::Propose(ProposeError::NotLeader { .. }))
        ),
        "{elsewhere:?}"
    );
}

/// Launches a job that the worker of `s1` confirms.
async fn start(cluster: &Cluster, job: &str) {
    propose(cluster, &launch(job)).await;
    let started = Command::Started {
        job: job.into(),
        attempt: 1,
        from: Some(holder("s1")),
    };
    let Outcome::Job(job) = propose(cluster, &started).await else {
        panic!("it is confirmed");
    };
    assert!(matches!(job.standing, Standing::Active { .. }));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_server_goes_offline_and_loses_its_jobs() {
    let cluster = Cluster::of(3).await;
    impatient(&cluster).await;
    propose(&cluster, &server("s1")).await;
    let leader = cluster.leader().await;
    leader
        .server_heard(holder("s1"))
        .await
        .expect("it is heard");
    start(&cluster, "j1").await;
    eventually("the server is offline", || !online(&leader, "s1")).await;
    assert!(matches!(
        standing(&leader, "j1"),
        Some(Standing::Active { .. })
    ));
    let lost = Standing::Aborted {
        reason: Reason::ServerLost,
    };
    eventually("its job is lost", || {
        standing(&leader, "j1") == Some(lost.clone())
    })
    .await;
    let before = leader.status().last_log;
    leader
        .server_heard(holder("s1"))
        .await
        .expect("it is heard again");
    assert!(online(&leader, "s1"));
    assert_ne!(leader.status().last_log, before, "its return is committed");
}

/// A worker that runs `j1` and was told a lease by this `job_timeout_s`, before the settings went back to
/// the shortest. Answers the leader, and when the worker was told.
async fn told_longer(cluster: &Cluster, job_timeout_s: u32) -> (Replica, Instant) {
    let shorter = impatient(cluster).await;
    let longer = Settings {
        job_timeout_s,
        ..shorter.clone()
    };
    put_settings(cluster, &longer).await;
    propose(cluster, &server("s1")).await;
    let leader = cluster.leader().await;
    let told_at = leader.now();
    let told = leader.server_heard(holder("s1")).await;
    let told = told.expect("it is heard").whole();
    assert_eq!(told, Duration::from_secs(u64::from(job_timeout_s) + 1));
    start(cluster, "j1").await;
    put_settings(cluster, &shorter).await;
    (leader, told_at)
}

/// Waits until the silent worker's job is lost, under another leader if so; when that was.
async fn lost(cluster: &Cluster, leader: &Replica, changes_leader: bool) -> Instant {
    if changes_leader {
        let to = node_of(&cluster.follower().await);
        assert_eq!(leader.transfer(Some(to)).await, Ok(to));
    }
    let leader = cluster.leader().await;
    eventually("its job is lost", || {
        standing(&leader, "j1").is_some_and(|standing| standing.is_final())
    })
    .await;
    leader.now()
}

/// S41. Settings were shortened while a worker was cut off: its slots went to others long before the
/// lease was over that it had been told.
#[tokio::test(flavor = "multi_thread")]
async fn shorter_settings_take_nothing_from_who_was_told_the_longer_ones() {
    for changes_leader in [false, true] {
        let cluster = Cluster::of(3).await;
        let (leader, told_at) = told_longer(&cluster, 4).await;
        // It is heard once more, and the answer is lost on the way.
        leader
            .server_heard(holder("s1"))
            .await
            .expect("it is heard");
        let lost_at = lost(&cluster, &leader, changes_leader).await;
        let kept_us = lost_at.since_us(told_at);
        assert!(kept_us >= 5_000_000, "{kept_us} us, {changes_leader}");
    }
}

/// Once the worker has heard of them, the shorter settings count, also under the next leader.
#[tokio::test(flavor = "multi_thread")]
async fn who_has_heard_of_shorter_settings_is_kept_by_them() {
    for changes_leader in [false, true] {
        let cluster = Cluster::of(3).await;
        let (leader, _) = told_longer(&cluster, 86_400).await;
        let arrival = leader.server_came(&holder("s1"));
        assert_eq!(arrival.lease.whole(), Duration::from_secs(2));
        assert!(arrival.longest > Duration::from_secs(86_000));
        let told = leader.server_told(holder("s1"), arrival).await;
        assert_eq!(told, Ok(()));
        let arrival = leader.server_came(&holder("s1"));
        assert_eq!(arrival.longest, arrival.lease.whole());
        lost(&cluster, &leader, changes_leader).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_is_heard_stays() {
    let cluster = Cluster::of(3).await;
    impatient(&cluster).await;
    propose(&cluster, &server("s1")).await;
    let leader = cluster.leader().await;
    let mut events = leader.events();
    leader
        .server_heard(holder("s1"))
        .await
        .expect("it is heard");
    let began = leader.now();
    while leader.now().since_us(began) < 3_000_000 {
        leader
            .server_heard(holder("s1"))
            .await
            .expect("it is heard");
        assert!(online(&leader, "s1"));
    }
    assert!(events.try_recv().is_ok(), "its first renewal");
    assert!(events.try_recv().is_err(), "and nothing else");
}

#[tokio::test(flavor = "multi_thread")]
async fn who_holds_no_lease_is_refused() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    propose(&cluster, &server("s1")).await;
    leader
        .server_heard(holder("s1"))
        .await
        .expect("it is heard");
    let newer = Holder {
        incarnation: "i2".into(),
        ..holder("s1")
    };
    leader.server_heard(newer).await.expect("a new incarnation");
    let old = leader.server_heard(holder("s1")).await;
    assert_eq!(old, Err(HeardError::Refused(Refusal::Superseded)));
    let unknown = leader.caller_heard("nobody").await;
    assert_eq!(unknown, Err(HeardError::Refused(Refusal::UnknownJob)));
    let follower = cluster.follower().await;
    let elsewhere = follower.server_heard(holder("s1")).await;
    let not_leader = |error| matches!(error, HeardError::Propose(ProposeError::NotLeader { .. }));
    assert!(elsewhere.is_err_and(not_leader));
}

/// Launches a job that its caller executes.
async fn launch_leased(cluster: &Cluster, job: &str, lease_s: u64, limits: Vec<Limit>) {
    let Command::Launch(request) = launch(job) else {
        panic!("it is a launch");
    };
    let request = Launch {
        executor: Some(Executor::Caller),
        lease_s: Some(lease_s),
        limits,
        ..*request
    };
    propose(cluster, &Command::Launch(Box::new(request))).await;
}

/// S41. A confirmation renewed the lease under this leader, and the next takeover knew nothing of it: the
/// slot went to another while the first one ran.
#[tokio::test(flavor = "multi_thread")]
async fn a_confirmation_is_a_renewal() {
    let cluster = Cluster::of(3).await;
    launch_leased(&cluster, "j", 3_600, Vec::new()).await;
    let leader = cluster.leader().await;
    let to = node_of(&cluster.follower().await);
    assert_eq!(leader.transfer(Some(to)).await, Ok(to));
    let leader = cluster.leader().await;
    let Some(Standing::Starting { attempt, .. }) = standing(&leader, "j") else {
        panic!("it was put back, and starts again");
    };
    let started = Command::Started {
        job: "j".into(),
        attempt,
        from: None,
    };
    let seen = || leader.read(|pool| pool.leases().all(|lease| lease.seen));
    assert!(!seen(), "nobody has renewed it");
    propose(&cluster, &started).await;
    assert!(seen(), "and the next leader will know");
    let before = leader.status().last_log;
    leader.caller_heard("j").await.expect("it is heard");
    assert_eq!(leader.status().last_log, before, "the next one is noted");
}

/// S46. The lease of a job that is tried again was forgotten where its caller had not been heard under
/// this leader, and the job of a dead caller stayed for ever.
#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_is_tried_again_has_a_lease() {
    let cluster = Cluster::of(3).await;
    let retry = Limit {
        enabled: true,
        kind: LimitKind::Retry(RetryLimit {
            amount: 1,
            duration: 1,
            backoff: None,
        }),
    };
    launch_leased(&cluster, "j", 1, vec![retry]).await;
    let to = node_of(&cluster.follower().await);
    let leader = cluster.leader().await;
    assert_eq!(leader.transfer(Some(to)).await, Ok(to));
    let leader = cluster.leader().await;
    let expired = Standing::Aborted {
        reason: Reason::LeaseExpired,
    };
    eventually("nobody hears of its caller", || {
        standing(&leader, "j") == Some(expired.clone())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_keeps_its_job_while_it_is_heard() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    for id in ["kept", "confirming", "left"] {
        launch_leased(&cluster, id, 1, Vec::new()).await;
    }
    let before = leader.status().last_log;
    leader.caller_heard("kept").await.expect("it is heard");
    assert_eq!(
        leader.status().last_log,
        before,
        "launching was the first renewal"
    );
    let expired = Standing::Aborted {
        reason: Reason::LeaseExpired,
    };
    while standing(&leader, "left") != Some(expired.clone()) {
        leader.caller_heard("kept").await.expect("it is heard");
        leader.caller_came("confirming");
    }
    for id in ["kept", "confirming"] {
        assert!(!standing(&leader, id).expect("it is there").is_final());
    }
    let ended = leader.caller_heard("left").await;
    assert_eq!(ended, Err(HeardError::Refused(Refusal::Final)));
    eventually("and is lost when it is not", || {
        standing(&leader, "kept") == Some(expired.clone())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_was_cut_off_renews_nothing() {
    let mut cluster = Cluster::of(3).await;
    propose(&cluster, &server("s1")).await;
    let leader = cluster.leader().await;
    leader
        .server_heard(holder("s1"))
        .await
        .expect("it is heard");
    for node in 1..=3 {
        if node != node_of(&leader) {
            cluster.kill(node).await;
        }
    }
    let heard = tokio::time::timeout(Duration::from_secs(5), leader.server_heard(holder("s1")));
    let heard = heard.await.expect("in bounded time");
    assert!(matches!(heard, Err(HeardError::Propose(_))), "{heard:?}");
    eventually("it knows", || !leads(&leader)).await;
}
