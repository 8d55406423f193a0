//! Refuses a CA rotation that would leave kubeadm with the key of the previous etcd CA.
//!
//! `kubeadm certs renew` and `kubeadm upgrade` fail if `etcd/ca.key` does not match the first
//! certificate in `etcd/ca.crt`. Without the key, they leave etcd's certificates alone. Quorate
//! replaces the key only in the cases of `external_etcd/ca_key.rs`, and never deletes what may be
//! its only copy.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Op, Reply, join_all};
use quorate_providers::attrs;
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::host::files;
use quorate_providers::tls::Certificate;

/// Returns an error if a host would keep a key that no longer matches the CA beside it.
pub(super) async fn check(look: &dyn Look, objects: &[Proposed<'_>]) -> Option<Diagnostic> {
    let mut queries = Vec::new();
    for (host, path) in objects.iter().filter_map(outdated_key) {
        if !is_written(&host, &path, objects) {
            queries.push(existing(look, host, path));
        }
    }
    let stale: Vec<String> = join_all(queries).await.into_iter().flatten().collect();
    if stale.is_empty() {
        return None;
    }
    let detail = format!(
        "This plan changes the issuing CA, but does not replace these keys:\n{}\nkubeadm would \
         then fail to renew certificates and to upgrade there. Nothing was changed.",
        stale.join("\n")
    );
    let help = "Move these files off their hosts, and plan again. kubeadm then leaves etcd's \
                certificates to Quorate.";
    Some(Diagnostic::error("kubeadm would keep the key of the previous CA", detail).help(help))
}

/// Returns where kubeadm looks for the key of a CA file whose first certificate changes.
fn outdated_key(file: &Proposed<'_>) -> Option<(Host, String)> {
    if file.steps.is_empty() || files::is_on_directory_host(file.after) {
        return None;
    }
    let directory = attrs::text(file.after, "path")?.strip_suffix("/etcd/ca.crt")?;
    let issuer = |file: &Value| Certificate::from_pem(attrs::text(file, "content")?).ok();
    // A CA that is not known yet is either appended, or replaces an expired one in an emergency.
    if issuer(file.before?)? == issuer(file.after)? {
        return None;
    }
    Some((attrs::host(file.after).ok()?, format!("{directory}/etcd/ca.key")))
}

fn is_written(host: &Host, key: &str, objects: &[Proposed<'_>]) -> bool {
    let steps = objects.iter().flat_map(|object| object.steps);
    let mut steps = steps.filter(|step| step.host.as_ref() == Some(host));
    steps.any(|step| matches!(&step.op, Op::WriteFile { path, .. } if path == key))
}

/// Describes the file if it exists.
async fn existing(look: &dyn Look, host: Host, path: String) -> Option<String> {
    let reply = ask_one(look, &host, files::ask_secret(&host, &path).query).await;
    matches!(reply, Ok(Reply::File(_))).then(|| format!("  {path} on {host}"))
}
