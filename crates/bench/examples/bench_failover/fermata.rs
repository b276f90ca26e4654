//! Three fermata nodes, driven through the client library.

use fermata_api::cluster::NodeView;
use fermata_client::Client;
use fermata_e2e::{Cluster, ClusterOptions, DEADLINE, wait_for};
use serde_json::json;

use super::contender::{Contender, Submitter, params};

pub(crate) const EVENT: &str = "waiting";
/// A node that lags by at most this many in-flight entries counts as caught up.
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
        cluster.define_event(EVENT, event).await;
        Self(cluster)
    }
}

impl Contender for Fermata {
    type Submitter = Client;

    const NAME: &str = "fermata";

    fn submitter(&self) -> Client {
        self.0.client()
    }

    async fn wait_until_caught_up(&mut self) -> u64 {
        wait_for("all nodes have caught up", DEADLINE, async || {
            let leader = self.0.leader().await;
            let view = self.0.view(leader).await?;
            let has_caught_up = |node: &NodeView| node.lag.is_some_and(|lag| lag <= LAG_MAX);
            view.nodes.iter().all(has_caught_up).then_some(leader)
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

impl Submitter for Client {
    async fn submit_job(&mut self) {
        let params = serde_json::from_str(&params().to_string()).expect("valid params");
        self.submit(EVENT)
            .params(params)
            .send()
            .await
            .expect("the launch succeeds");
    }
}
