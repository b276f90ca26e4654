//! The nodes of one join list never serve as separate clusters.

use super::Nodes;
use super::restore::backed_up;
use crate::harness::run;

#[test]
fn backup_restored_on_every_node_serves_nowhere_until_one_is_left() {
    let (_cluster, file, _) = backed_up();
    for expects in [true, false] {
        let mut nodes = Nodes::new();
        nodes.expects = expects;
        for node in 0..3 {
            run(&["restore", &file, "--data", &nodes.data(node)]).assert_exit(0, "is now node 1");
        }
        // Alone, it cannot know what the others will be.
        nodes.start(1).wait_for_log("start that node");
        nodes.start(0);
        nodes.start(2);
        for node in 0..3 {
            nodes.wait_for_log(node, "was restored too: keep the data of one node only");
            assert_eq!(nodes.get(node, "/readyz"), "503");
        }
        nodes.wipe(0);
        nodes.wipe(2);
        nodes.start_all();
        nodes.run(2, &["override", "list"]).assert_exit(0, "cap:a");

        // A node that is restored later does not start either.
        nodes.wipe(0);
        run(&["restore", &file, "--data", &nodes.data(0)]).assert_exit(0, "");
        nodes.start(0).assert_exit(2);
        nodes.wait_for_log(0, "Restore a backup on one node only");
    }
}
