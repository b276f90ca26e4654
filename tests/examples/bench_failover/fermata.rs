//! fermata: three nodes of the binary, asked through its client library.

use fermata_api::cluster::NodeView;
use fermata_api::jobs::LaunchRequest;
use fermata_client::Client;
use fermata_e2e::{Cluster, ClusterOptions, DEADLINE, wait_for};
use serde_json::json;

use super::contender::{Contender, Launcher, params};

/// Entries that a node may be behind to count as caught up: those on their way.
const LAG_MAX: u64 = 16;

pub(crate) struct Fermata(pub(crate) Cluster);

impl Fermata {
    pub(crate) async fn start() -> Self {
        let cluster = Cluster::start_with(ClusterOptions {
            flags: ["--profile", "fast"].map(str::to_owned).to_vec(),
            ..ClusterOptions::default()
        })
        .await;
        let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 10_000_000}]);
        let event = json!({"limits": limits});
        cluster.define_event("waiting", event).await;
        Self(cluster)
    }
}

impl Contender for Fermata {
    type Launcher = Client;

    const NAME: &str = "fermata";

    fn launcher(&self) -> Client {
        self.0.client()
    }

    async fn settled(&mut self) -> u64 {
        wait_for("all nodes have caught up", DEADLINE, async || {
            let leader = self.0.leader().await;
            let view = self.0.view(leader).await?;
            let there = |node: &NodeView| node.lag.is_some_and(|lag| lag <= LAG_MAX);
            view.nodes.iter().all(there).then_some(leader)
        })
        .await
    }

    async fn kill(&mut self, member: u64) {
        self.0.kill(member).await;
    }

    async fn start(&mut self, member: u64) {
        self.0.start_node(member).await;
    }
}

impl Launcher for Client {
    async fn launch(&mut self) {
        let launch = LaunchRequest {
            event: Some("waiting".to_owned()),
            params: Some(serde_json::from_str(&params().to_string()).expect("valid params")),
            ..LaunchRequest::default()
        };
        Client::launch(self, launch)
            .await
            .expect("an answer in the end");
    }
}
