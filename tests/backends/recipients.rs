//! People are added and removed through Git, and nobody else loses access on the way.

use std::fs;

use super::http::Gitlab;
use super::{IDENTITY, Machine, SIGNING_KEY};

const APPLY: &str = "apply -auto-approve";
const PREPARE: &str = "state reseal -prepare";
const IS_CONVERGED: &str = "plan -detailed-exitcode";
const NEW_KEY: &str = "The author of quorate.signing-key must be a remaining recipient";
const SECOND_KEY: &str = "Holders of the second signing key can forge the state";

/// A directory host, and both kinds of secret.
const CA: &str = r#"
data "host" "a" { root = "hosts/a" }
resource "pki_ca" "ca" { common_name = "ca" }
output "password" {
  value     = "hunter2"
  sensitive = true
}
"#;

/// A person or a pipeline, with an identity and a checkout.
struct Person {
    machine: Machine,
    recipient: String,
}

impl Person {
    fn new(gitlab: &Gitlab) -> Person {
        let machine = gitlab.machine_without_keys(1);
        machine.succeeds("init -input=false");
        fs::write(machine.file("ca.hcl"), CA).unwrap();
        let identity = fs::read_to_string(machine.file(IDENTITY)).unwrap();
        let recipient = identity.split_whitespace().find(|word| word.starts_with("age1"));
        Person { machine, recipient: recipient.unwrap().to_owned() }
    }

    fn lists(&self, people: &[&Person]) {
        let recipients: Vec<&str> = people.iter().map(|person| &*person.recipient).collect();
        let seal = format!("quorate {{\nseal {{ recipients = {recipients:?} }}\n}}");
        fs::write(self.machine.file("recipients.hcl"), seal).unwrap();
    }

    /// Copies the committed files to other checkouts.
    fn merges(&self, people: &[&Person]) {
        for person in people {
            for name in ["recipients.hcl", SIGNING_KEY] {
                fs::copy(self.machine.file(name), person.machine.file(name)).unwrap();
            }
        }
    }

    /// Returns true if the person can decrypt a secret, and checks that they can write just then.
    fn has_access(&self) -> bool {
        let can_decrypt = self.machine.run("output -raw password").status.success();
        let moved = self.machine.run("state mv terraform_data.x[0] terraform_data.x[9]");
        assert_eq!(moved.status.success(), can_decrypt, "{}", super::text(&moved));
        if can_decrypt {
            self.machine.succeeds("state mv terraform_data.x[9] terraform_data.x[0]");
        }
        can_decrypt
    }

    /// Saves a plan that needs approval as `saved`. Returns its row `Access`, which the offline
    /// plan must have too.
    fn reviews(&self) -> String {
        let [offline, real] = ["plan -offline -out=saved", "plan -out=saved"].map(|command| {
            let printed = self.machine.succeeds(command);
            assert!(!printed.contains("No changes"), "{printed}");
            let json = self.machine.run("show -json saved").stdout;
            let plan: serde_json::Value = serde_json::from_slice(&json).unwrap();
            assert_eq!(plan["applyable"], true);
            plan["summary"]["access"].to_string()
        });
        assert_eq!(offline, real);
        real
    }

    fn key_file(&self) -> String {
        fs::read_to_string(self.machine.file(SIGNING_KEY)).unwrap()
    }
}

/// Returns three people, of whom the first `listed` are the recipients of an applied state.
fn team(gitlab: &Gitlab, listed: usize) -> [Person; 3] {
    let [ada, bob, eve] = [(); 3].map(|()| Person::new(gitlab));
    ada.lists(&[&ada, &bob, &eve][..listed]);
    ada.machine.succeeds("init");
    ada.machine.succeeds(APPLY);
    ada.merges(&[&bob, &eve]);
    [ada, bob, eve]
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn added_person_gets_access_from_the_apply_without_a_new_key() {
    let gitlab = Gitlab::start();
    let [ada, bob, eve] = team(&gitlab, 2);
    let key_file = ada.key_file();
    fs::write(ada.machine.file("earlier.json"), gitlab.stored("state")).unwrap();
    eve.lists(&[&ada, &bob, &eve]);
    eve.merges(&[&ada]);
    ada.machine.succeeds("apply -auto-approve -renew-only");
    assert!(!eve.has_access());

    ada.machine.succeeds(APPLY);
    assert_eq!(ada.key_file(), key_file);
    // Bob has not even updated his checkout.
    assert!(ada.has_access() && bob.has_access() && eve.has_access());
    eve.machine.succeeds(IS_CONVERGED);

    ada.machine.succeeds("state push -force earlier.json");
    eve.machine.succeeds("state rm terraform_data.x[0]");
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn removal_locks_out_only_the_removed_person() {
    let gitlab = Gitlab::start();
    let [ada, bob, eve] = team(&gitlab, 3);
    for person in [&ada, &eve] {
        person.lists(&[&ada, &bob]);
        for command in ["plan", "plan -offline", APPLY] {
            assert!(person.machine.fails(command).contains("New signing key required"));
        }
    }
    assert!(eve.machine.fails(PREPARE).contains("Not a recipient"));
    let before = gitlab.stored("state");
    ada.machine.succeeds(PREPARE);
    assert!(ada.machine.succeeds(PREPARE).contains("is up to date"));
    assert_eq!(gitlab.stored("state"), before);

    // Until the apply, every writer keeps the old key, which Bob's checkout needs.
    ada.machine.succeeds("apply -auto-approve -renew-only");
    assert!(ada.has_access() && bob.has_access());
    ada.merges(&[&bob, &eve]);
    let access = bob.reviews();
    assert!(access.contains(&format!("{} can no longer decrypt", eve.recipient)), "{access}");
    assert!(access.contains("key of pki_ca.ca until you rotate the CA"), "{access}");
    let applied = bob.machine.succeeds("apply saved");
    assert!(applied.contains("Old signing key is still accepted"), "{applied}");
    assert!(ada.has_access() && bob.has_access() && !eve.has_access());

    assert!(ada.machine.succeeds(PREPARE).contains("Dropped"));
    ada.machine.succeeds(IS_CONVERGED);
    assert!(ada.has_access() && bob.has_access());
    gitlab.store(&before);
    assert!(ada.machine.fails("plan").contains("Cannot verify the state"));
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn prepared_key_is_not_used_once_one_of_its_recipients_is_removed() {
    let gitlab = Gitlab::start();
    let [ada, bob, eve] = team(&gitlab, 3);
    let merged = ada.key_file();
    ada.lists(&[&ada, &bob]);
    ada.machine.succeeds(PREPARE);
    ada.lists(&[&ada, &eve]);
    assert!(ada.machine.fails(APPLY).contains("New signing key required"));
    assert!(ada.machine.fails(PREPARE).contains("Another removal is pending"));
    fs::write(ada.machine.file(SIGNING_KEY), merged).unwrap();
    ada.machine.succeeds(PREPARE);
    ada.machine.succeeds(APPLY);
    ada.merges(&[&bob, &eve]);
    assert!(!bob.has_access() && eve.has_access());

    // The file still has both keys when the next person leaves.
    ada.lists(&[&ada]);
    assert!(ada.machine.fails(APPLY).contains("New signing key required"));
    ada.machine.succeeds(PREPARE);
    ada.machine.succeeds(APPLY);
    ada.merges(&[&eve]);
    assert!(ada.has_access() && !eve.has_access());
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn removed_person_cannot_make_the_old_key_the_only_one() {
    let gitlab = Gitlab::start();
    let [ada, bob, eve] = team(&gitlab, 3);
    ada.lists(&[&ada, &bob]);
    ada.machine.succeeds(PREPARE);
    ada.machine.succeeds(APPLY);
    fs::write(eve.machine.file("copy"), ada.machine.succeeds("state pull")).unwrap();
    eve.machine.succeeds("state push -force copy");
    for command in [PREPARE, "plan", "plan -offline"] {
        assert!(ada.machine.fails(command).contains("State has the old signing key"));
    }
    ada.machine.succeeds("state reseal");
    ada.machine.succeeds(IS_CONVERGED);
    assert!(!eve.has_access());
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn recipients_that_change_before_the_first_apply_need_a_new_key() {
    let gitlab = Gitlab::start();
    let [ada, bob, eve] = [(); 3].map(|()| Person::new(&gitlab));
    ada.lists(&[&ada, &eve]);
    ada.machine.succeeds("init");
    ada.lists(&[&ada, &bob]);
    for command in [PREPARE, "plan -offline", APPLY] {
        assert!(ada.machine.fails(command).contains("New signing key required"));
    }
    fs::remove_file(ada.machine.file(SIGNING_KEY)).unwrap();
    ada.machine.succeeds("init");
    ada.machine.succeeds(APPLY);
    ada.merges(&[&bob, &eve]);
    assert!(bob.has_access() && !eve.has_access());
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn reverted_removal_leaves_the_key_as_it_was() {
    let gitlab = Gitlab::start();
    let [ada, bob, eve] = team(&gitlab, 3);
    let key_file = ada.key_file();
    ada.lists(&[&ada, &bob]);
    ada.machine.succeeds(PREPARE);
    ada.lists(&[&ada, &bob, &eve]);
    ada.merges(&[&eve]);
    assert!(eve.has_access());
    ada.machine.succeeds(PREPARE);
    assert_eq!(ada.key_file(), key_file);
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn successor_waits_for_the_apply_and_a_failed_step_does_not_prevent_it() {
    let gitlab = Gitlab::start();
    let [ada, bob, eve] = team(&gitlab, 2);
    ada.lists(&[&ada, &eve]);
    ada.machine.succeeds(PREPARE);
    ada.merges(&[&bob, &eve]);
    assert!(eve.machine.fails(APPLY).contains("wait until that change has been applied"));

    let file =
        "resource \"host_file\" \"a\" {\nhost = data.host.a\npath = \"/a\"\ncontent = \"\"\n}";
    fs::write(ada.machine.file("file.hcl"), file).unwrap();
    ada.machine.succeeds("plan -out=saved");
    fs::create_dir_all(ada.machine.file("hosts/a/a")).unwrap();
    assert!(ada.machine.fails("apply saved").contains("Re-encrypted the state"));
    assert!(!bob.has_access() && eve.has_access());
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn only_a_recipient_creates_a_signing_key() {
    let gitlab = Gitlab::start();
    let [ada, eve] = [(); 2].map(|()| Person::new(&gitlab));
    eve.lists(&[&ada]);
    assert!(eve.machine.fails("init").contains("Not a recipient"));
    assert!(!eve.machine.file(SIGNING_KEY).exists());

    // Listing herself is no way around the review.
    eve.lists(&[&ada, &eve]);
    eve.machine.succeeds("init");
    let access = eve.reviews();
    assert!(access.contains(&eve.recipient) && access.contains(NEW_KEY), "{access}");
    eve.machine.succeeds("apply saved");

    eve.lists(&[&ada]);
    assert!(eve.machine.fails("state reseal -auto-approve").contains("Not a recipient"));
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn next_key_is_reviewed_and_cannot_be_swapped_afterward() {
    let gitlab = Gitlab::start();
    let [ada, bob, _] = team(&gitlab, 3);
    for person in [&ada, &bob] {
        person.lists(&[&ada, &bob]);
        person.machine.succeeds(PREPARE);
    }
    assert!(ada.reviews().contains(NEW_KEY));
    bob.merges(&[&ada]);
    assert!(ada.machine.fails("apply saved").contains("signing keys or recipients have changed"));
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn plan_that_trusts_a_second_key_is_never_empty() {
    let gitlab = Gitlab::start();
    let [ada, bob, eve] = team(&gitlab, 3);
    ada.lists(&[&ada, &bob]);
    ada.machine.succeeds(PREPARE);
    let both_keys = ada.key_file();
    // A new key that comes without a removal.
    fs::write(eve.machine.file(SIGNING_KEY), &both_keys).unwrap();
    assert!(eve.reviews().contains(SECOND_KEY));

    ada.machine.succeeds(APPLY);
    ada.machine.succeeds(PREPARE);
    ada.machine.succeeds(IS_CONVERGED);
    // A revert of the commit that dropped the old key. It blocks no apply, and none hides it.
    fs::write(ada.machine.file(SIGNING_KEY), &both_keys).unwrap();
    for _ in 0..2 {
        assert!(ada.reviews().contains(SECOND_KEY));
        assert!(ada.machine.succeeds("apply saved").contains("Old signing key is still accepted"));
    }
}

#[test]
#[ignore = "needs servers; tests/run-backends"]
fn identity_of_a_pipeline_is_replaced_in_two_changes() {
    let gitlab = Gitlab::start();
    let [ada, old, new] = team(&gitlab, 2);
    let merged = ada.key_file();
    ada.lists(&[&ada, &new]);
    ada.machine.succeeds(PREPARE);
    ada.merges(&[&old]);
    assert!(old.machine.fails(APPLY).contains("add the new one and apply"));
    fs::write(ada.machine.file(SIGNING_KEY), merged).unwrap();

    ada.lists(&[&ada, &old, &new]);
    ada.merges(&[&old]);
    old.machine.succeeds(APPLY);
    ada.lists(&[&ada, &new]);
    ada.machine.succeeds(PREPARE);
    ada.merges(&[&old, &new]);
    new.machine.succeeds(APPLY);
    assert!(new.has_access() && !old.has_access());
}
