//! A violated invariant of the state machine is reported, and the node stays in service.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, panic};

use fermata_pool::violations;
use tracing::{Event, Metadata, Subscriber, span};

use crate::harness;
use crate::metrics::{scrape, value};

const IS_CHILD: &str = "FERMATA_TEST_VIOLATIONS";
const COUNTER: &str = "invariant_violations_total";

static LOGGED: AtomicUsize = AtomicUsize::new(0);

struct LogCounter;

impl Subscriber for LogCounter {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "fermata_server::telemetry::violations"
    }
    fn event(&self, _: &Event<'_>) {
        LOGGED.fetch_add(1, Ordering::Relaxed);
    }
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

#[tokio::test]
async fn violation_is_reported_without_failing_probes() {
    // The count belongs to the process, which other tests may share.
    if env::var_os(IS_CHILD).is_none() {
        let name = "violations::violation_is_reported_without_failing_probes";
        let mut child = Command::new(env::current_exe().unwrap());
        let output = child.args(["--exact", name]).env(IS_CHILD, "1").output();
        let stdout = String::from_utf8(output.unwrap().stdout).unwrap();
        assert!(stdout.contains("ok. 1 passed"), "{stdout}");
        return;
    }
    tracing::subscriber::set_global_default(LogCounter).unwrap();
    let node = harness::single_node().await;
    assert_eq!(value(&scrape(&node).await, COUNTER), Some(0.0));
    let status = node.get("/v1/cluster").await.json();
    assert_eq!(status.get("invariant_violations"), None);

    for _ in 0..2 {
        // A debug build panics after counting.
        let _ = panic::catch_unwind(violations::report);
    }
    let logged = || async { Some(LOGGED.load(Ordering::Relaxed)).filter(|count| *count > 0) };
    assert_eq!(harness::until("the log line", logged).await, 1);
    assert_eq!(value(&scrape(&node).await, COUNTER), Some(2.0));
    let shown = &node.get("/v1/cluster").await.json()["invariant_violations"];
    let location = violations::first_location().unwrap();
    assert_eq!(shown["count"], 2);
    assert_eq!(shown["first_location"], location);
    assert!(shown["detail"].as_str().unwrap().contains(&location));
    for probe in ["/livez", "/readyz"] {
        assert_eq!(node.get(probe).await.status, 200, "{probe}");
    }
}
