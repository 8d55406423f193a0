//! Tests that a reseal leaves nothing in the state that a removed identity can decrypt.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_engine::addr::DeposedKey;
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Env as _;
use quorate_engine::state::{Overwrite, Resealed, State, render, reseal};
use quorate_providers::seal::{Sealer, Unsealer, generate_identity};
use serde_json::Value as Json;

use crate::fixture::Fixture;
use crate::lifecycle::{self, HOST};
use crate::{Bench, TestEnv, registry_with_builtins};

const BEGIN: &str = "-----BEGIN AGE ENCRYPTED FILE-----";
const END: &str = "-----END AGE ENCRYPTED FILE-----";

/// Sensitive values, and copies of the sealed attributes in the state and on a host.
const COPIES: &str = r#"
    locals {
      keys = { etcd = module.etcd.ca.sealed_key, kubernetes = kubeadm_cluster.this.sealed_keys }
    }
    resource "terraform_data" "copies" {
      input = {
        keys     = local.keys
        json     = jsonencode(local.keys)
        yaml     = yamlencode(local.keys)
        base64   = base64encode(local.keys.etcd)
        password = sensitive("hunter2")
      }
    }
    resource "host_file" "copy" {
      host    = data.host.fake
      path    = "/etc/keys"
      content = "etcd: ${local.keys.etcd}Kubernetes: ${local.keys.kubernetes}"
    }
    output "keys" { value = local.keys }
    output "password" {
      value     = "hunter2"
      sensitive = true
    }"#;

/// Returns a new identity. The identity of the [`Bench`] is the one that is removed.
fn successor() -> TestEnv {
    let identity = generate_identity(time::OffsetDateTime::UNIX_EPOCH);
    TestEnv {
        sealer: Sealer::for_recipients([&identity.recipient]).unwrap(),
        unsealer: Unsealer::with_identities(&identity.text).unwrap(),
        ..TestEnv::new()
    }
}

fn reseal_for(state: &State, old: &TestEnv, new: &TestEnv) -> Result<Resealed, Box<Diagnostic>> {
    reseal(state, &registry_with_builtins(), &mut |sealed| match old.unsealer.unseal(sealed) {
        Ok(secret) => new.seal(&secret),
        Err(error) => Err(Diagnostic::error("Cannot decrypt secret", error.to_string()).into()),
    })
}

/// Returns every ciphertext in the state file, in whatever record and encoding.
fn ciphertexts(state: &State) -> Vec<String> {
    let mut found = Vec::new();
    let mut pending: Vec<Json> = vec![serde_json::from_slice(&render(state).unwrap()).unwrap()];
    while let Some(json) = pending.pop() {
        match json {
            Json::Array(elements) => pending.extend(elements),
            Json::Object(entries) => pending.extend(entries.into_values()),
            Json::String(text) => {
                let decoded = STANDARD.decode(&text).unwrap_or_default();
                let text = text + &String::from_utf8_lossy(&decoded);
                for rest in text.replace("\\n", "\n").split(BEGIN).skip(1) {
                    let (body, _) = rest.split_once(END).unwrap();
                    let lines: Vec<&str> = body.split_whitespace().collect();
                    found.push(format!("{BEGIN}\n{}\n{END}\n", lines.join("\n")));
                }
            }
            _ => {}
        }
    }
    found
}

/// Adds the ciphertexts that only unfinished runs leave: a deposed CA, and an outdated copy of a
/// key in the target of a change.
fn add_unfinished_changes(state: &mut State, env: &TestEnv) {
    let (addr, ca) = state.objects.iter().find(|(addr, _)| &*addr.block.kind == "pki_ca").unwrap();
    let deposed = addr.with_deposed(DeposedKey(1));
    let mut ca = serde_json::to_value(ca).unwrap();
    ca["attributes"]["sealed_key"] = env.seal(b"deposed key").unwrap().into();
    ca["target"] = serde_json::json!({ "copy": env.seal(b"outdated key").unwrap() });
    state.objects.insert(deposed, serde_json::from_value(ca).unwrap());
}

#[tokio::test(start_paused = true)]
async fn removed_identity_can_decrypt_nothing_in_a_state_with_every_resource_type() {
    let hcl = lifecycle::hcl(1) + COPIES;
    let (mut bench, fakes, _) = Fixture::new(&[HOST, "node1"], &hcl).await.copy();
    let applied = bench.lock().state().clone();
    let kinds: BTreeSet<&str> = applied.objects.keys().map(|addr| &*addr.block.kind).collect();
    for kind in registry_with_builtins().resource_kinds() {
        assert!(kinds.contains(kind), "add a {kind} to the configuration of this test");
    }
    let mut state = applied.clone();
    add_unfinished_changes(&mut state, &bench.env);
    let successor = successor();

    let resealed = reseal_for(&state, &bench.env, &successor).unwrap();

    assert_eq!((resealed.keys, resealed.unreadable), (3, 0));
    let before = ciphertexts(&state);
    let after = ciphertexts(&resealed.state);
    assert_eq!(before.len(), after.len());
    for (old, new) in before.iter().zip(&after) {
        assert!(bench.env.unsealer.unseal(new).is_err(), "{new}");
        assert_eq!(successor.unseal(new).unwrap(), bench.env.unseal(old).unwrap());
    }

    // Only the copy on the host is left to an apply, which brings no old ciphertext back.
    let resealed = reseal_for(&applied, &bench.env, &successor).unwrap();
    bench.lock().push(resealed.state, Overwrite::IfNewer).unwrap();
    let removed = std::mem::replace(&mut bench.env, successor.into());
    assert_eq!(bench.apply(&hcl).await.changes, ["Update host_file.copy"]);
    for ciphertext in ciphertexts(bench.lock().state()) {
        assert!(removed.unsealer.unseal(&ciphertext).is_err(), "{ciphertext}");
    }
    let on_host = fakes.host(HOST).world().text("/etc/keys").unwrap().to_owned();
    assert!(before.iter().all(|old| !on_host.contains(old)), "{on_host}");
}

#[tokio::test]
async fn unreadable_secret_fails_but_a_ciphertext_for_someone_else_stays() {
    let bench = Bench::new();
    let foreign = successor().seal(b"not ours").unwrap();
    let hcl = format!(
        r#"resource "terraform_data" "a" {{ input = [{foreign:?}, sensitive("hunter2")] }}"#
    );
    bench.apply(&hcl).await;
    let state = bench.lock().state().clone();

    let resealed = reseal_for(&state, &bench.env, &successor()).unwrap();
    assert_eq!(resealed.unreadable, 1);
    assert!(ciphertexts(&resealed.state).contains(&foreign));
    assert!(reseal_for(&state, &successor(), &successor()).is_err());
}
