//! The served OpenAPI document.

use crate::harness;

#[tokio::test]
async fn the_committed_document_is_the_served_one() {
    let served = harness::single_node().await.get("/openapi.json").await;
    assert_eq!(served.json()["openapi"], "3.1.0");
    for rust_name in ["crate::", "_MAX`"] {
        assert!(
            !served.json().to_string().contains(rust_name),
            "{rust_name}"
        );
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/openapi.json");
    assert!(
        served.bytes == std::fs::read(path).unwrap(),
        "docs/openapi.json is outdated; run scripts/check-openapi --update"
    );
}
