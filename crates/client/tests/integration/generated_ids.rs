//! Requests say whether the client generated their job ids and charge keys.

use fermata_api::jobs::{Launch, Wait};
use fermata_client::split_batches;

use crate::combining::occupy;
use crate::fake_node::{FakeNode, connect};

/// Starts the call, and returns whether its request to `target` is marked.
async fn is_marked(node: &mut FakeNode, target: &str, call: impl Future) -> bool {
    tokio::select! {
        _ = call => panic!("the call ended without a response"),
        request = node.next_matching(target, |it| it.target.starts_with(target)) => {
            request.headers.get("prefer").is_some_and(|it| it == "generated-ids")
        }
    }
}

#[tokio::test]
async fn submissions_and_charges_are_marked_unless_the_caller_chose_an_id() {
    let (mut node, client) = connect().await;
    let (node, jobs) = (&mut node, "/v1/jobs");
    // A caller's own UUID is a chosen id too.
    let chosen = client
        .submit("e")
        .id("01945a3e-7c00-7000-8000-0123456789ab");
    for (request, is_generated) in [(client.submit("e"), true), (chosen, false)] {
        assert_eq!(
            is_marked(node, jobs, request.clone().send()).await,
            is_generated
        );
        let waiting = Box::pin(request.clone().wait(Wait::End).send());
        assert_eq!(is_marked(node, jobs, waiting).await, is_generated);
        let submissions = vec![Launch::default(), request.into_launch()];
        for batch in split_batches(submissions.clone()).chain([submissions]) {
            assert_eq!(
                is_marked(node, jobs, client.submit_batch(batch).send()).await,
                is_generated
            );
        }
    }
    let (charge, route) = (client.charge_quota("q"), "/v1/quotas/q/charge");
    assert!(is_marked(node, route, charge.clone().send()).await);
    assert!(!is_marked(node, route, charge.idempotency_key("k").send()).await);
}

#[tokio::test]
async fn combined_request_is_marked_unless_an_item_has_a_chosen_id() {
    for key in [None, Some("order-1041")] {
        let (mut node, client) = connect().await;
        let _held = occupy(&mut node, &client).await;
        let charge = key
            .into_iter()
            .fold(client.charge_quota("q"), |it, key| it.idempotency_key(key));
        let take = client.take_quota("q").idempotency_key("take");
        let calls =
            Box::pin(async { tokio::join!(client.submit("e").send(), charge.send(), take.send()) });
        assert_eq!(
            is_marked(&mut node, "/v1/batch", calls).await,
            key.is_none()
        );
    }
}
