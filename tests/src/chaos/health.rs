//! Checks what `fermata cluster health --strict` reports.

use serde_json::Value;

use crate::{Cluster, DEADLINE, Host, wait_for};

impl Cluster {
    /// Waits until each of `nodes` reports `status`, and a problem that contains `problem`.
    pub async fn wait_for_health(&self, nodes: &[u64], status: &str, problem: &str) {
        for &node in nodes {
            let condition = format!("node {node} reports {status} {problem}");
            wait_for(&condition, DEADLINE, async || {
                let mut command = Host::loopback().command();
                command.args(["cluster", "health", "--strict", "-o", "json", "--url"]);
                let output = command.arg(self.node(node).url()).output().await.ok()?;
                let report: Value = serde_json::from_slice(&output.stdout).ok()?;
                assert_eq!(output.status.success(), report["status"] == "healthy");
                let has_problem = report["problems"].to_string().contains(problem);
                (report["status"] == status && has_problem).then_some(())
            })
            .await;
        }
    }

    /// Waits until the other nodes have replaced `leader`.
    pub async fn wait_for_successor(&self, leader: u64) {
        for node in self.nodes().iter().filter(|node| node.id != leader) {
            wait_for(
                &format!("node {leader} is replaced"),
                DEADLINE,
                async || self.view(node.id).await?.leader.filter(|it| *it != leader),
            )
            .await;
        }
    }
}
