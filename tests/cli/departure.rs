//! A person who is removed from the state gets no new secret, and the plan says what they keep.

use std::fs;

use super::Workspace;
use super::hardening::CLUSTER;
use super::history::{OTHER, own_recipient, set_recipients};
use super::saved::{path, refused, succeeds};
use super::unreachable_hosts::applied;

const APPLY: &str = "quorate apply -auto-approve";
const KEEPS_BACKUPS: &str = "Removed recipient can still decrypt backups";
const PASSWORD: &str = "output \"password\" {\nvalue = \"hunter2\"\nsensitive = true\n}\n";

fn set_snapshots(workspace: &Workspace, settings: &str) {
    let hcl = CLUSTER.replace("{}", &format!("{{ {settings} }}"));
    fs::write(path(workspace, "cluster.hcl"), hcl).unwrap();
}

fn bucket_for(recipients: &[&str]) -> String {
    format!(r#"s3 = {{ bucket = "b", prefix = "p", recipients = {recipients:?} }}"#)
}

/// Applies a cluster with these settings for snapshots, and then removes `OTHER` from `seal`.
fn departure(snapshots: &str) -> Workspace {
    let workspace = applied(PASSWORD);
    let own = own_recipient(&workspace);
    set_recipients(&workspace, &[&own, OTHER]);
    set_snapshots(&workspace, snapshots);
    succeeds(&workspace, APPLY);
    set_recipients(&workspace, &[&own]);
    workspace
}

#[test]
fn removed_person_cannot_stay_a_recipient_of_backups() {
    for snapshots in [bucket_for(&[OTHER]), format!("copy = \"age -r {OTHER} -o /mnt/a $1\"")] {
        let workspace = departure(&snapshots);
        for command in ["quorate plan", "quorate plan -offline", APPLY] {
            let why = refused(&workspace, command, 1);
            assert!(why.contains(KEEPS_BACKUPS) && why.contains(OTHER), "{why}");
        }
        // Neither a renewal nor the response to a compromise has to wait.
        succeeds(&workspace, &format!("{APPLY} -renew-only"));
        succeeds(&workspace, "quorate state reseal");
        assert!(refused(&workspace, APPLY, 1).contains(KEEPS_BACKUPS));

        set_snapshots(&workspace, &bucket_for(&[&own_recipient(&workspace)]));
        succeeds(&workspace, APPLY);
    }
}

#[test]
fn summary_lists_what_a_removed_person_keeps() {
    let workspace = departure(&bucket_for(&[OTHER]));
    set_snapshots(&workspace, &bucket_for(&[&own_recipient(&workspace)]));
    for plan in ["quorate plan -offline -out=saved", "quorate plan -out=saved"] {
        succeeds(&workspace, plan);
        let json = succeeds(&workspace, "quorate show -json saved");
        for kept in [
            "keep the private key of module.etcd.pki_ca.",
            "keep the sensitive values in host_file.rclone, output.password",
            "keep the backups in s3://b/p/",
        ] {
            assert!(json.contains(kept), "{kept}\n{json}");
        }
    }
    succeeds(&workspace, "quorate apply saved");
}

#[test]
fn identity_setting_adds_no_unlisted_recipient() {
    let workspace = applied(PASSWORD);
    let eve = quorate_providers::seal::generate_identity(time::OffsetDateTime::UNIX_EPOCH);
    fs::write(path(&workspace, "eve.txt"), &*eve.text).unwrap();
    let own = own_recipient(&workspace);
    let seal =
        format!("quorate {{\nseal {{\nrecipients = [{own:?}]\nidentity = \"eve.txt\"\n}}\n}}");
    fs::write(path(&workspace, "seal.hcl"), seal).unwrap();
    succeeds(&workspace, APPLY);
    let why = refused(&workspace, "QUORATE_IDENTITY=eve.txt quorate output -raw password", 1);
    assert!(why.contains("Cannot decrypt"), "{why}");
}
