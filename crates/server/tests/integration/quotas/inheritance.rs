//! `inherit_rates` on submissions and events (S73).

use super::*;

fn rate_keys(job: &Value) -> Vec<&str> {
    let limits = job["limits"].as_array().expect("limits").iter();
    limits
        .filter_map(|it| it["limit"]["key"].as_str())
        .collect()
}

#[tokio::test]
async fn a_submission_or_an_event_drops_the_rates_below_it() {
    let node = node().await;
    ok(node
        .put(
            "/v1/categories/c",
            json!({"limits": [rate("c", 9, "wait")]}),
        )
        .await);
    let mut event = json!({"category": "c", "limits": [rate("e", 9, "wait")]});
    event["inherit_rates"] = json!(false);
    let stored = ok(node.put("/v1/events/e", event).await);
    assert_eq!(stored["inherit_rates"], false);
    assert_eq!(get(&node, "events").await["items"][0], stored);
    assert_eq!(
        rate_keys(&ok(submit(&node, "a", json!({"event": "e"})).await)),
        ["e"]
    );

    let own = json!({"event": "e", "limits": [rate("j", 9, "wait")], "inherit_rates": false});
    let job = ok(submit(&node, "b", own).await);
    assert_eq!(
        (rate_keys(&job), &job["inherit_rates"]),
        (vec!["j"], &json!(false))
    );

    let mut event = stored;
    event
        .as_object_mut()
        .expect("an object")
        .remove("inherit_rates");
    assert_eq!(
        ok(node.put("/v1/events/e", event).await).get("inherit_rates"),
        None
    );
    assert_eq!(
        get(&node, "audit").await["items"][0]["change"],
        "changed: inherit_rates"
    );
    assert_eq!(
        rate_keys(&ok(submit(&node, "c", json!({"event": "e"})).await)),
        ["e", "c"]
    );
}
