//! Selects the keys of one namespace from a snapshot.
//!
//! Only these keys go to the temporary API server. Restoring the whole snapshot there would upload
//! gigabytes and every other namespace's Secrets, and would need a matching version of etcd.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::suggest::nearest;
use quorate_providers::kube_formats::encryption::key_name_in;
use serde_json::Value as Json;
use zeroize::Zeroizing;

use super::resources::Resource;
use super::{ObjectCounts, Selector};
use crate::backup::snapshot_file::{OpenSnapshot, Revision};
use crate::contents::deleted::{Deletions, Recoverable};
use crate::contents::key::{ObjectKey, REGISTRY, escaped};

const NAMESPACES: &str = "namespaces";
const DEFINITIONS: &str = "customresourcedefinitions.apiextensions.k8s.io";
/// The phase of a namespace that is being deleted, as protobuf and JSON spell it.
const TERMINATING: &[u8] = b"Terminating";
/// The number of names that an error lists.
const MAX_LISTED: usize = 10;

/// Passes the revisions of a snapshot to a function, oldest first.
type Scan<'s> = &'s dyn Fn(&mut dyn FnMut(Revision<'_>)) -> Result<(), Diagnostic>;

/// The current values of a namespace, as etcd has them.
pub struct StoredNamespace {
    pub(super) name: String,
    pub(super) only: Option<Selector>,
    /// The Namespace, its objects and their CRDs, by key. The values may be secret.
    pub(super) values: Values,
    /// The numbers of its events and leases, which are not among the values.
    pub(super) transient: ObjectCounts,
    /// The deleted objects that an earlier revision has, if `-only` may stand for them.
    deleted: Option<Recoverable>,
}

impl StoredNamespace {
    /// Reads a namespace, or `only` a part of it.
    ///
    /// # Errors
    /// Fails if the file is unreadable or corrupt, or does not have the namespace or the object.
    pub fn read(
        snapshot: &OpenSnapshot,
        name: &str,
        only: Option<Selector>,
    ) -> Result<StoredNamespace, Diagnostic> {
        StoredNamespace::select(&|visit| snapshot.scan(visit).map(drop), name, only)
    }

    pub(super) fn select(
        scan: Scan<'_>,
        name: &str,
        only: Option<Selector>,
    ) -> Result<StoredNamespace, Diagnostic> {
        let mut values = current_values(scan, |object| {
            object.namespace == Some(name) || object.resource() == NAMESPACES
        })?;
        let namespaces: Vec<String> = objects(&values)
            .filter(|(object, _)| object.namespace.is_none())
            .map(|(object, _)| object.name.to_owned())
            .collect();
        if !namespaces.iter().any(|known| known == name) {
            return Err(match revision_before_deletion(scan, name)? {
                Some(recoverable) => deleted_namespace(name, recoverable),
                None => unknown_namespace(name, &namespaces),
            });
        }
        let wanted_name = only.as_ref().and_then(|only| only.name.as_deref());
        let mut transient = ObjectCounts::new();
        values.retain(|key, _| match ObjectKey::parse(key) {
            Some(object) if object.namespace.is_none() => object.name == name,
            Some(object) if object.is_transient() => {
                *transient.entry(object.resource()).or_default() += 1;
                false
            }
            Some(object) => wanted_name.is_none_or(|wanted| wanted == object.name),
            None => false,
        });
        let mut deleted = None;
        if only.is_some() {
            deleted = deleted_objects(scan, |object| {
                object.namespace == Some(name)
                    && wanted_name.is_none_or(|wanted| wanted == object.name)
            })?;
        }
        let mut stored =
            StoredNamespace { name: name.to_owned(), only, values, transient, deleted };
        // A second pass, because all CRDs of a cluster can take hundreds of megabytes.
        let resources = stored.resources();
        if resources.iter().any(|resource| resource.contains('.')) {
            stored.values.extend(current_values(scan, |object| {
                object.resource() == DEFINITIONS && resources.contains(object.name)
            })?);
        }
        Ok(stored)
    }

    /// Returns the resources that have objects to export, including `namespaces`.
    pub(super) fn resources(&self) -> BTreeSet<String> {
        let resources = objects(&self.values).map(|(object, _)| object.resource());
        resources.filter(|resource| resource != DEFINITIONS).collect()
    }

    /// Returns true unless `-only` names another kind.
    pub(super) fn selects(&self, resource: &Resource) -> bool {
        self.only.as_ref().is_none_or(|only| resource.is_called(&only.kind))
    }

    pub(super) fn names_one_object(&self) -> bool {
        self.only.as_ref().is_some_and(|only| only.name.is_some())
    }

    /// Returns the names of a resource's objects.
    pub(super) fn names(&self, resource: &Resource) -> BTreeSet<&str> {
        self.objects_of(resource).map(|(object, _)| object.name).collect()
    }

    /// Returns the objects of a custom resource, which are stored as JSON unless they are
    /// encrypted.
    pub(super) fn plain_objects(&self, resource: &Resource) -> Option<Vec<Json>> {
        if !resource.is_custom {
            return None;
        }
        self.objects_of(resource).map(|(_, value)| serde_json::from_slice(value).ok()).collect()
    }

    fn objects_of(&self, resource: &Resource) -> impl Iterator<Item = (ObjectKey<'_>, &[u8])> {
        let name = resource.name();
        objects(&self.values).filter(move |(object, _)| object.resource() == name)
    }

    /// Returns the keys with which the values are encrypted, each as `PROVIDER:NAME`.
    pub(super) fn encryption_keys(&self) -> BTreeSet<String> {
        self.values.values().filter_map(|value| key_name_in(value)).collect()
    }

    /// Fails if a key is missing that is certainly needed. Only the API server knows which resource
    /// `-only` stands for, so that resource is checked later.
    pub(super) fn check_essential_keys(&self, keys: &BTreeSet<String>) -> Result<(), Diagnostic> {
        self.check_keys(keys, |resource| self.only.is_none() || resource == DEFINITIONS)
    }

    /// Fails unless `keys` decrypt all objects of the resources that are needed.
    pub(super) fn check_keys(
        &self,
        keys: &BTreeSet<String>,
        is_needed: impl Fn(&str) -> bool,
    ) -> Result<(), Diagnostic> {
        for (object, value) in objects(&self.values) {
            let Some(key) = key_name_in(value) else { continue };
            if !keys.contains(&key) && is_needed(&object.resource()) {
                return Err(missing_key(&object, &key));
            }
        }
        Ok(())
    }

    /// Returns the error for an `-only` that matches nothing.
    pub(super) fn no_match(&self) -> Diagnostic {
        let mut resources = self.resources();
        resources.remove(NAMESPACES);
        let resources: Vec<String> = resources.into_iter().collect();
        let detail = format!("In the snapshot, no object in {} matches -only.", self.name);
        let mut help = if self.names_one_object() {
            help!("Check the name with `{}`, or export the whole kind.", Quorate::SnapshotDiff)
        } else {
            format!("The namespace has: {}.", resources.join(", ")).into()
        };
        if let Some(deleted) = self.deleted {
            help += " An earlier revision has deleted objects that may match. ";
            help += deleted.advice();
        }
        Diagnostic::error("Nothing to export", detail).help(help)
    }
}

type Values = BTreeMap<Vec<u8>, Zeroizing<Vec<u8>>>;

fn current_values(
    scan: Scan<'_>,
    is_wanted: impl Fn(&ObjectKey<'_>) -> bool,
) -> Result<Values, Diagnostic> {
    let mut values = Values::new();
    scan(&mut |Revision { key, value, .. }| {
        if !ObjectKey::parse(key).is_some_and(|object| is_wanted(&object)) {
            return;
        }
        match value {
            Some(value) => values.insert(key.to_vec(), value.to_vec().into()),
            None => values.remove(key),
        };
    })?;
    Ok(values)
}

fn deleted_objects(
    scan: Scan<'_>,
    is_wanted: impl Fn(&ObjectKey<'_>) -> bool,
) -> Result<Option<Recoverable>, Diagnostic> {
    let mut deletions = Deletions::default();
    scan(&mut |revision| {
        if ObjectKey::parse(revision.key).is_some_and(|object| is_wanted(&object)) {
            deletions.add(revision);
        }
    })?;
    Ok(deletions.finish())
}

/// Returns the revision from which to export a namespace that has been deleted.
///
/// The API server first gives it the phase `Terminating`, and its objects then go one by one. If
/// that write is encrypted or compacted, the revision with the most objects has to do.
fn revision_before_deletion(scan: Scan<'_>, name: &str) -> Result<Option<Recoverable>, Diagnostic> {
    let key = format!("{REGISTRY}{NAMESPACES}/{name}");
    let is_terminating =
        |value: &[u8]| value.windows(TERMINATING.len()).any(|part| part == TERMINATING);
    let mut was_active = false;
    let mut last_active = None;
    let mut has_value = false;
    scan(&mut |revision| {
        if revision.key != key.as_bytes() {
            return;
        }
        let is_active = revision.value.is_some_and(|value| !is_terminating(value));
        if was_active && revision.value.is_some_and(is_terminating) {
            last_active = Some(revision.number.saturating_sub(1));
        }
        was_active = is_active;
        has_value |= revision.value.is_some();
    })?;
    if !has_value {
        return Ok(None);
    }
    let most = deleted_objects(scan, |object| match object.namespace {
        Some(namespace) => namespace == name && !object.is_transient(),
        None => object.resource() == NAMESPACES && object.name == name,
    })?;
    Ok(most.map(|most| Recoverable { revision: last_active.unwrap_or(most.revision), ..most }))
}

fn deleted_namespace(name: &str, recoverable: Recoverable) -> Diagnostic {
    let detail = format!(
        "The namespace {name:?} was deleted before this snapshot, which still has its objects at \
         revision {}.",
        recoverable.revision
    );
    Diagnostic::error("Namespace was deleted", detail).help(recoverable.advice())
}

fn objects(values: &Values) -> impl Iterator<Item = (ObjectKey<'_>, &[u8])> {
    values.iter().filter_map(|(key, value)| Some((ObjectKey::parse(key)?, value.as_slice())))
}

fn unknown_namespace(name: &str, namespaces: &[String]) -> Diagnostic {
    if namespaces.is_empty() {
        let detail = "The snapshot has no Kubernetes namespaces under /registry.";
        return Diagnostic::error("Unknown namespace", detail).help("For other data, use -prefix.");
    }
    let typo = nearest(name, namespaces);
    let is_near = |known: &&String| {
        typo == Some(known.as_str()) || known.contains(name) || name.contains(known.as_str())
    };
    let near: Vec<&String> = namespaces.iter().filter(is_near).collect();
    let (lead, listed) = if near.is_empty() {
        ("Its namespaces include", namespaces.iter().collect())
    } else {
        ("Similar names", near)
    };
    let listed: Vec<String> =
        listed.iter().take(MAX_LISTED).map(|known| escaped(known.as_bytes())).collect();
    let detail = format!("The snapshot has no namespace {name:?}. {lead}: {}.", listed.join(", "));
    let help = help!(
        "If the namespace was deleted before this snapshot, choose an earlier one from `{}`.",
        Quorate::SnapshotList
    );
    Diagnostic::error("Unknown namespace", detail).help(help)
}

fn missing_key(object: &ObjectKey<'_>, key: &str) -> Diagnostic {
    let detail = format!(
        "{}/{} is encrypted with the key {}, which neither the control plane node nor the state \
         has. No file was written.",
        escaped(object.resource().as_bytes()),
        escaped(object.name.as_bytes()),
        escaped(key.as_bytes())
    );
    let remedy = if key.starts_with("kms:") {
        "KMS providers are unsupported."
    } else {
        "Add the key to the end of the encryption configuration of each node, or choose a snapshot \
         that does not need it."
    };
    let help = format!("{remedy} To export a kind that is not encrypted, pass -only=KIND.");
    Diagnostic::error("Encryption key is missing", detail).help(help)
}
