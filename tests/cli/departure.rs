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

const BUCKET: &str = r#"s3 = { bucket = "b", prefix = "p" }"#;

/// Returns the recipients in the snapshot job that the last apply has written.
fn recipients_of_backups(workspace: &Workspace) -> Vec<String> {
    let output = workspace.run("quorate state pull");
    let state = String::from_utf8(output.stdout).unwrap();
    let (_, options) = state.split_once("| age ").unwrap();
    let (options, _) = options.split_once(" >").unwrap();
    options.split(' ').filter(|word| *word != "-r").map(str::to_owned).collect()
}

/// Writes another identity to `new.txt`, and returns its recipient.
fn new_identity(workspace: &Workspace) -> String {
    let identity = quorate_providers::seal::generate_identity(time::OffsetDateTime::UNIX_EPOCH);
    fs::write(path(workspace, "new.txt"), &*identity.text).unwrap();
    identity.recipient
}

#[test]
fn backups_follow_the_recipients_of_the_state() {
    let workspace = departure(BUCKET);
    let own = own_recipient(&workspace);
    let both = recipients_of_backups(&workspace);
    assert!(both.contains(&own) && both.contains(&OTHER.to_owned()), "{both:?}");
    let plan = succeeds(&workspace, "quorate plan -offline");
    assert!(plan.contains("New backups can no longer be decrypted by"), "{plan}");
    succeeds(&workspace, APPLY);
    assert_eq!(recipients_of_backups(&workspace), [own]);
}

#[test]
fn backups_are_for_the_identity_of_the_state_whoever_plans() {
    let workspace = applied(PASSWORD);
    let own = own_recipient(&workspace);
    let new = new_identity(&workspace);
    set_snapshots(&workspace, &bucket_for(&[OTHER]));
    succeeds(&workspace, "quorate plan -out=saved");
    succeeds(&workspace, "quorate apply saved");
    assert_eq!(recipients_of_backups(&workspace), [&own, OTHER]);
    for identity in ["", "absent.txt", "new.txt"] {
        for plan in ["plan", "plan -offline"] {
            let command = format!("QUORATE_IDENTITY={identity} quorate {plan} -detailed-exitcode");
            succeeds(&workspace, &command);
        }
    }

    let seal = "quorate {\nseal { identity = \"new.txt\" }\n}";
    fs::write(path(&workspace, "identity.hcl"), seal).unwrap();
    let old = path(&workspace, "../home/.config/quorate/identity.txt");
    succeeds(&workspace, &format!("quorate state reseal -auto-approve -from={}", old.display()));
    let plan = succeeds(&workspace, "QUORATE_IDENTITY=absent.txt quorate plan -offline");
    assert!(plan.contains(&new), "{plan}");
    succeeds(&workspace, &format!("QUORATE_IDENTITY=new.txt {APPLY}"));
    assert_eq!(recipients_of_backups(&workspace), [&new, OTHER]);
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
            "keep any access key of the bucket",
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
