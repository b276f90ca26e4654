//! Counts beyond 32 bits (S62, S68).

use super::*;
use crate::stream::first;

const MAX: u64 = 1_000_000_000_000;
const COST: u64 = 600_000_000_000;

#[tokio::test]
async fn every_view_shows_the_full_count() {
    let node = node().await;
    let pool =
        json!({"type": "job", "cap_key": "p", "rate": MAX, "window": 3600, "style": "sliding"});
    let job = json!({"limits": [pool], "cost": {"cap:p": COST}});
    let dry = ok(node.post("/v1/jobs?dry_run=true", job.clone()).await);
    assert_eq!(dry["gates"][1]["max"], MAX);
    let started = submit(&node, "a", job.clone()).await;
    let policy = format!("\"cap:p\";q={MAX};w=3600");
    assert_eq!(started.header("ratelimit-policy"), Some(&*policy));
    let skipped = submit(&node, "b", job).await.json();
    assert_says(
        &skipped["job"]["meta"],
        &format!("cap:p allows {MAX} starts per 3600 s"),
    );

    let view = get(&node, "pools/cap:p").await;
    assert_eq!(view["limits"]["rate"]["count"], MAX);
    assert_eq!(
        (&view["window"]["count"], &view["window"]["max"]),
        (&json!(COST), &json!(MAX))
    );
    assert_eq!(get(&node, "pools/cap:p/impact").await["used"], COST);
    let detail = first(&node, "pool", "pool=cap:p").await;
    assert_eq!(detail["row"]["window"]["used"], COST);
    assert_says(&detail["history"]["max"], &MAX.to_string());
}

#[tokio::test]
async fn overrides_are_shown_and_applied_as_they_were_put() {
    let node = node().await;
    ok(submit(&node, "j", json!({"limits": [rate("k", 5, "wait")]})).await);
    for count in [MAX, 100_001, 0] {
        let body = json!({"count": count, "window_s": 600, "note": "new contract",
                          "expires_at": "2100-01-01T00:00:00.000Z"});
        let put = ok(node.put("/v1/overrides/rate:k", body.clone()).await);
        assert_eq!(put["override"], body);
        let listed = json!({"id": put["id"], "override": body});
        assert_eq!(get(&node, "overrides").await["items"][0], listed);
        let window = get(&node, "windows/rate:k").await;
        assert_eq!(
            (&window["max"], &window["override"]),
            (&json!(count), &body)
        );
        assert_eq!(
            get(&node, "audit?values=true").await["items"][0]["after"]["count"],
            count
        );
    }
    let beyond = json!({"limits": [rate("k", MAX + 1, "wait")]});
    assert_invalid(&submit(&node, "beyond", beyond).await, "limits[0].count");
}
