//! Replaces disks as the deployment files do: same addresses, same command line, a new node id.

use super::{Cluster, Node};

impl Cluster {
    /// Restarts each node with `--bootstrap-expect` and the addresses of all.
    pub(crate) async fn share_join_list(&mut self) {
        for id in 1..=self.options.nodes {
            self.stop(id).await;
            self.start_with_join_list(id).await;
            self.leader().await;
        }
    }

    /// Kills a node, deletes its data and starts it again. Returns its new id.
    pub(crate) async fn replace_disk(&mut self, id: u64) -> u64 {
        self.kill(id).await;
        let (new_id, directory) = (id + self.options.nodes, self.directory().to_owned());
        let old = self.node_mut(id);
        std::fs::remove_dir_all(&old.data).expect("a data directory");
        *old = Node {
            client: old.client,
            peer: old.peer,
            ..Node::new(new_id, &directory, old.host.clone(), &old.binary)
        };
        self.start_with_join_list(new_id).await;
        new_id
    }

    async fn start_with_join_list(&mut self, id: u64) {
        let peers = Vec::from_iter(self.nodes.iter().map(|node| node.peer.to_string()));
        let mut command = self.command_of(id);
        command.args(["--bootstrap-expect", &peers.len().to_string()]);
        command.args(["--join", &peers.join(",")]);
        self.start_node_with(id, command).await;
    }
}
