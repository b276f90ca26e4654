//! Request forwarding to the leader.

use crate::cluster::harness::{self, Cluster, DEADLINE, eventually};
use fermata_replica::{FORWARDED_BYTES_MAX, ForwardError, ForwardedHandler};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Responds with the reversed request, or never if it starts with a zero.
fn reversing_handler() -> ForwardedHandler {
    Arc::new(|mut request| {
        Box::pin(async move {
            if request.first() == Some(&0) {
                return std::future::pending().await;
            }
            request.reverse();
            request
        })
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_requests_are_forwarded_to_leader() {
    let cluster = Cluster::with_nodes(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let early = follower.forward(vec![1], DEADLINE).await;
    assert!(
        matches!(early, Err(ForwardError::Unreachable(_))),
        "{early:?}"
    );
    assert_eq!(
        leader.forward(vec![1], DEADLINE).await,
        Err(ForwardError::Here)
    );

    leader.answer_forwarded(reversing_handler());
    let mut requests = JoinSet::new();
    for number in 1..=500_u32 {
        let follower = follower.clone();
        requests.spawn(async move {
            let request = [&[1][..], &number.to_le_bytes(), &vec![7; 4_000][..]].concat();
            let mut expected = request.clone();
            expected.reverse();
            assert_eq!(follower.forward(request, DEADLINE).await, Ok(expected));
        });
    }
    while let Some(response) = requests.join_next().await {
        response.expect("each request gets its own response");
    }

    let slow = follower.forward(vec![0], Duration::from_millis(50)).await;
    assert_eq!(slow, Err(ForwardError::Unanswered));
    let bytes_max = FORWARDED_BYTES_MAX as usize;
    let largest = follower.forward(vec![1; bytes_max], DEADLINE).await;
    assert_eq!(largest.map(|response| response.len()), Ok(bytes_max));
    let too_large = follower.forward(vec![1; bytes_max + 1], DEADLINE).await;
    assert!(
        matches!(too_large, Err(ForwardError::TooLarge { .. })),
        "{too_large:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_exit_fails_pending_requests_immediately() {
    let mut cluster = Cluster::with_nodes(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let called = Arc::new(tokio::sync::Notify::new());
    let calls = Arc::clone(&called);
    leader.answer_forwarded(Arc::new(move |_| {
        calls.notify_one();
        Box::pin(std::future::pending())
    }));
    let waiting = {
        let follower = follower.clone();
        tokio::spawn(async move { follower.forward(vec![1], DEADLINE).await })
    };
    called.notified().await;
    let node = harness::node_id(&leader);
    drop(leader);
    cluster.kill(node).await;
    let response = tokio::time::timeout(DEADLINE / 2, waiting).await;
    let response = response.expect("the request fails before its deadline");
    assert_eq!(response.expect("no panic"), Err(ForwardError::Unanswered));

    let next = cluster.leader().await;
    next.answer_forwarded(reversing_handler());
    if harness::node_id(&next) != harness::node_id(&follower) {
        eventually("the follower knows the new leader", || {
            follower.status().leader == Some(harness::node_id(&next))
        })
        .await;
        let response = follower.forward(vec![1, 2], DEADLINE).await;
        assert_eq!(response, Ok(vec![2, 1]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_responses_arrive_whole_and_fail_no_other_request() {
    let cluster = Cluster::with_nodes(2).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    // Over the frame limit, with a period that exposes misplaced parts.
    let large = |byte| [byte, 8, 9].repeat(FORWARDED_BYTES_MAX as usize / 3 + 1);
    let release = Arc::new(tokio::sync::Notify::new());
    let released = Arc::clone(&release);
    leader.answer_forwarded(Arc::new(move |request| {
        let released = Arc::clone(&released);
        Box::pin(async move {
            if request[0] > 0 {
                return large(request[0]);
            }
            released.notified().await;
            request
        })
    }));
    let forward = |byte| follower.forward(vec![byte], DEADLINE);
    let batches = async {
        let (one, two) = tokio::join!(forward(1), forward(2));
        assert!(one == Ok(large(1)) && two == Ok(large(2)));
        release.notify_one();
    };
    let (poll, ()) = tokio::join!(forward(0), batches);
    assert_eq!(poll, Ok(vec![0]));
}

#[tokio::test(flavor = "multi_thread")]
async fn request_to_a_silent_leader_fails_once_it_has_a_successor() {
    let cluster = Cluster::with_nodes(3).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let called = Arc::new(tokio::sync::Notify::new());
    let calls = Arc::clone(&called);
    leader.answer_forwarded(Arc::new(move |_| {
        calls.notify_one();
        Box::pin(std::future::pending())
    }));
    let transfer = async {
        called.notified().await;
        leader
            .transfer(None)
            .await
            .expect("another node takes over");
    };
    let both = async { tokio::join!(follower.forward(vec![1], DEADLINE * 2), transfer) };
    let (response, ()) = tokio::time::timeout(DEADLINE, both)
        .await
        .expect("the request fails before its deadline");
    assert_eq!(response, Err(ForwardError::Unanswered));
}
