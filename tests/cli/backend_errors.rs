//! `init` reports an S3 backend that it cannot read, and says what to do.

use std::fs;

use super::Workspace;
use super::saved::{path, refused};
use super::unreachable_hosts::applied;
use super::without_aws::DENYING_SERVER;

fn with_backend(endpoint: &str) -> Workspace {
    let workspace = applied("");
    fs::remove_file(path(&workspace, "quorate.signing-key")).unwrap();
    let hcl = format!(
        r#"quorate {{
          backend "s3" {{
            bucket         = "states"
            key            = "prod.json"
            region         = "us-east-1"
            endpoint       = "{endpoint}"
            use_path_style = true
            retry_max      = 0
          }}
        }}"#
    );
    fs::write(path(&workspace, "main.hcl"), hcl).unwrap();
    workspace
}

#[test]
fn init_fails_if_it_cannot_tell_whether_the_state_needs_a_signing_key() {
    let workspace = with_backend(&DENYING_SERVER);
    let line = "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b quorate init -reconfigure";
    let why = refused(&workspace, line, 3);
    assert!(why.contains("AccessDenied (Access Denied). Check the access key"), "{why}");
    assert!(!why.contains("<Error>"), "{why}");
    assert!(!path(&workspace, "quorate.signing-key").exists());
}

#[test]
fn missing_access_key_is_named() {
    let workspace = with_backend(&DENYING_SERVER);
    let why = refused(&workspace, "AWS_EC2_METADATA_DISABLED=true quorate init -reconfigure", 3);
    assert!(why.contains("No credentials for the state") && !why.contains("IAM role"), "{why}");
    let why = refused(&workspace, "AWS_ACCESS_KEY_ID=a quorate init -reconfigure", 3);
    assert!(why.contains("The key that is set has no secret"), "{why}");
    let why = refused(&workspace, "quorate init -reconfigure", 3);
    assert!(why.contains("Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"), "{why}");
    assert_eq!(why.matches("Error performing").count(), 1, "{why}");
}

#[test]
fn pull_fails_without_a_state() {
    let workspace = applied("");
    fs::create_dir(path(&workspace, "empty")).unwrap();
    let why = refused(&workspace, "quorate -C empty state pull", 1);
    assert!(why.contains("There is no state at quorate.state.json"), "{why}");
}
