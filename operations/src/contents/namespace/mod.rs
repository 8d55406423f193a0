//! Exports one Kubernetes namespace from a snapshot, as manifests.
//!
//! Kubernetes stores objects as protobuf, often encrypted. A temporary API server of the cluster's
//! own version decodes and decrypts them, so Quorate needs no schemas. The manifests then return
//! through the live API server. Raw keys would bypass its checks: in a trial, they gave two
//! Services one cluster IP.
//!
//! `stored` selects the keys, `sandbox` serves them, `resources` lists them, `manifest` decides
//! what to keep, and `attention` compares that with the live cluster.

mod api;
mod attention;
mod manifest;
mod resources;
mod sandbox;
mod shell;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use quorate_engine::diag::Diagnostic;
use quorate_providers::kube_formats::yaml;
use zeroize::Zeroizing;

use self::api::Api;
use self::manifest::Object;
use self::resources::Resource;

pub use self::attention::Attention;
pub use self::manifest::Omission;
pub use self::sandbox::{Connected, Sandbox};
pub use self::stored::StoredNamespace;

/// One kind or one object, as kubectl names them: `secrets`, `deploy/web`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    kind: String,
    name: Option<String>,
}

impl FromStr for Selector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Selector, Self::Err> {
        let (kind, name) = match text.split_once('/') {
            Some((kind, name)) => (kind, Some(name)),
            None => (text, None),
        };
        if kind.is_empty() || name.is_some_and(str::is_empty) {
            return Err("expected KIND or KIND/NAME, such as secret/db");
        }
        Ok(Selector { kind: kind.to_lowercase(), name: name.map(str::to_owned) })
    }
}

/// Numbers of objects by resource, such as `secrets`.
pub type ObjectCounts = BTreeMap<String, usize>;

/// The manifests of a namespace, and what the operator must know about them.
#[derive(Default)]
pub struct NamespaceExport {
    /// YAML documents, in the order in which to create them. Secrets are not encrypted.
    pub text: Zeroizing<String>,
    /// What the text has.
    pub exported: ObjectCounts,
    /// What it lacks on purpose.
    pub left_out: BTreeMap<Omission, ObjectCounts>,
    /// What it lacks because of an error: one sentence for each resource.
    pub failures: Vec<String>,
    /// What applying it does not solve.
    pub attention: Vec<Attention>,
}

/// Reads the objects from the `temporary` API server, which has the keys of `stored` and can
/// decrypt with `keys`. The `live` one is only read.
fn export(
    stored: &StoredNamespace,
    keys: &BTreeSet<String>,
    temporary: &mut dyn Api,
    live: &mut dyn Api,
) -> Result<NamespaceExport, Diagnostic> {
    let mut export = NamespaceExport::default();
    let objects = read_objects(stored, keys, temporary, &mut export.failures)?;
    let mut kept = Vec::new();
    for object in &objects {
        // Whoever names an object wants it, even if a controller would recreate it.
        let omission = if stored.names_one_object() { None } else { object.omission(&objects) };
        match omission {
            _ if !stored.selects(&object.resource) => {}
            Some(omission) => {
                let counts = export.left_out.entry(omission).or_default();
                *counts.entry(object.resource.name()).or_default() += 1;
            }
            None => kept.push(object.clone()),
        }
    }
    if kept.is_empty() {
        return Err(nothing_to_export(stored, &export));
    }
    if stored.only.is_none() && !stored.transient.is_empty() {
        export.left_out.insert(Omission::Transient, stored.transient.clone());
    }
    kept.sort_by_key(Object::rank);
    export.attention = attention::review(&stored.name, &mut kept, live);
    for object in kept {
        *export.exported.entry(object.resource.name()).or_default() += 1;
        export.text.push_str("---\n");
        export.text.push_str(&yaml::document(&object.into_manifest()));
    }
    Ok(export)
}

/// Lists the selected resources. One that fails does not keep the others from being exported.
fn read_objects(
    stored: &StoredNamespace,
    keys: &BTreeSet<String>,
    temporary: &mut dyn Api,
    failures: &mut Vec<String>,
) -> Result<Vec<Object>, Diagnostic> {
    let known = resources::discover(temporary, stored).map_err(|why| sandbox::failed(&why))?;
    for name in stored.resources() {
        let is_known = known.iter().any(|resource| resource.name() == name);
        if !is_known && stored.only.is_none() {
            failures.push(format!("{name}: neither the API server nor a CRD defines them."));
        }
    }
    let wants_endpoints =
        known.iter().any(|resource| resource.is("endpoints") && stored.selects(resource));
    let mut objects = Vec::new();
    for resource in &known {
        if stored.selects(resource) {
            stored.check_keys(keys, |name| name == resource.name())?;
        } else if !(wants_endpoints && resource.is("services")) {
            // Only its Service tells whether a controller maintains an Endpoints object.
            continue;
        }
        match list(stored, resource, temporary) {
            Ok(listed) => objects.extend(listed),
            Err(why) if temporary.get("/version").is_err() => return Err(sandbox::failed(&why)),
            Err(why) => failures.push(format!("{}: {why}", resource.name())),
        }
    }
    Ok(objects)
}

/// Returns the objects of a resource that are in the snapshot.
fn list(
    stored: &StoredNamespace,
    resource: &Resource,
    temporary: &mut dyn Api,
) -> Result<Vec<Object>, String> {
    let listed = api::list(temporary, &resource.path(&stored.name));
    // An object that is stored in an earlier version may need a conversion webhook, which the
    // sandbox cannot reach. The live API server converts it when it is applied.
    let listed = listed.or_else(|why| stored.plain_objects(resource).ok_or(why))?;
    let names = stored.names(resource);
    let mut objects = Vec::new();
    for json in listed {
        let object = Object::new(resource, json)?;
        // The API server has created some objects of its own, such as the namespace `default`.
        if names.contains(object.name()) {
            objects.push(object.in_namespace(&stored.name));
        }
    }
    if objects.len() < names.len() {
        return Err(format!("the API server returned {} of {}.", objects.len(), names.len()));
    }
    Ok(objects)
}

fn nothing_to_export(stored: &StoredNamespace, export: &NamespaceExport) -> Diagnostic {
    if !export.failures.is_empty() {
        return sandbox::failed(&export.failures.join("\n"));
    }
    if !export.left_out.is_empty() {
        let detail = "Controllers recreate these objects, or they have finished.";
        let help = "To export one anyway, name it with -only=KIND/NAME.";
        return Diagnostic::error("Nothing to export", detail).help(help);
    }
    stored.no_match()
}

#[cfg(test)]
mod tests;
