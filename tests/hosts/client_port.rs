//! Quorate needs only gRPC on a member's client port, and not etcd's JSON gateway.

use crate::guides::{APPLY, PLAN};
use crate::lab;
use crate::workspace::Workspace;

/// The name, etcd release and module inputs of each row. CI runs the first.
const ROWS: [(&str, &str, &str); 3] = [
    (
        "client port: HTTP on another port",
        "3.6.17",
        r#"extra_args = { listen-client-http-urls = "https://10.77.0.11:2382" }"#,
    ),
    ("client port: no gateway", "3.5.16", r#"extra_args = { enable-grpc-gateway = "false" }"#),
    (
        "client port: 3.4 with a YAML file",
        "3.4.23",
        "settings_file = \"/etc/etcd/etcd.yml\"\nrestrict_peers = false",
    ),
];

#[test]
#[ignore = "needs the lab"]
fn members_without_the_json_gateway_are_managed() {
    for (index, (name, version, inputs)) in ROWS.into_iter().enumerate() {
        if !lab::is_wanted(name, index == 0) {
            continue;
        }
        lab::lab(&["reset", "h1"]);
        let workspace = Workspace::services(version).single_member();
        workspace.with_inputs(inputs);
        workspace.run(&APPLY).expect_exit(0);
        // The quota comes from the metrics.
        let status = workspace.run(&["status", "-hashkv"]).expect_exit(0);
        assert!(status.out.contains("QUOTA"), "{}", status.out);
        assert!(!status.err.contains("Data not compared"), "{}", status.err);
        workspace.run(&["snapshot", "save", "etcd.db"]).expect_exit(0);
        workspace.run(&["defrag", "-auto-approve"]).expect_exit(0);
        workspace.run(&PLAN).expect_exit(0);
        // Only full management would write this file again.
        lab::on("h1", "rm /etc/needrestart/conf.d/quorate-etcd.conf");
        let adopted = Workspace::empty().run(&["adopt", "root@10.77.0.11"]).expect_exit(0);
        assert!(adopted.out.contains("to import, 0 to add, 0 to change"), "{}", adopted.out);
        assert!(adopted.err.contains("host_file.needrestart on"), "{}", adopted.err);
    }
}
