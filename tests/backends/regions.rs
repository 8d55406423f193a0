//! A bucket for snapshots on AWS must be in the region that its settings say.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{Machine, Server};

const CLUSTER: &str = r#"module "etcd" {
  source         = "builtin:etcd-systemd"
  transport      = "directory"
  packages       = []
  binary_version = "3.5.36"
  key_algorithm  = "ECDSA-P256"
  members        = { infra0 = "10.0.0.6" }
  snapshots      = { s3 = { bucket = "b", prefix = "p", recipients = ["AGE"] } }
}"#;

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn bucket_without_a_region_is_accepted_only_in_the_default_region() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name| dir.path().join(name);
    let s3 = rcgen::generate_simple_self_signed(["s3.us-east-1.amazonaws.com".to_owned()]).unwrap();
    fs::write(file("s3.pem"), s3.cert.pem()).unwrap();
    fs::write(file("s3.key"), s3.signing_key.serialize_pem()).unwrap();
    let mut command = Command::new("python3");
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/backends/aws_proxy.py"));
    command.arg(dir.path());
    let proxy = Server::start(command);
    let (url, roots) = (format!("http://127.0.0.1:{}", proxy.port), file("s3.pem"));
    let environment = [("HTTPS_PROXY", url.as_str()), ("SSL_CERT_FILE", roots.to_str().unwrap())];
    let main = CLUSTER.replace("AGE", &format!("age1{}", "q".repeat(58)));
    let machine = Machine::without_keys(&main, &environment);
    machine.succeeds("init");

    fs::write(file("region"), "eu-west-1").unwrap();
    let message = machine.fails("apply -auto-approve");
    assert!(message.contains("Set `region = \"eu-west-1\"`"), "{message}");
    fs::write(file("region"), "us-east-1").unwrap();
    let applied = machine.succeeds("apply -auto-approve");
    assert!(!applied.contains("Cannot check the region"), "{applied}");
    // A recorded bucket is not checked again, so it never stands in the way of a repair.
    fs::write(file("region"), "eu-west-1").unwrap();
    machine.succeeds("plan");
}
