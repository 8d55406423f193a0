//! The names that an imported certificate gains or loses when Quorate first issues it.
//!
//! The `sans` of an import have all names in the certificate, each with its type, as in
//! `IP:10.0.0.6`. Those of a configuration have no types, and only the names beyond its profile. So
//! the two lists differ in every element, and the certificates are compared instead.

use quorate_providers::pki::preview;

use crate::review::settings::{Comparison, Setting};

/// The names in which two certificates differ, without their types.
pub struct NameChanges {
    pub added: Vec<String>,
    pub removed: Vec<String>,
}

/// Returns `None` unless a setting replaces the `sans` of an import.
pub fn changes(certificate: &Comparison<'_>, setting: &Setting) -> Option<NameChanges> {
    if setting.attribute != "sans" {
        return None;
    }
    let imported = setting.elements()?.removed;
    if imported.iter().all(|name| without_type(name) == *name) {
        return None;
    }
    let planned = preview(certificate.kind(), certificate.after()?)?.alt_names;
    let planned: Vec<&str> = planned.iter().map(String::as_str).collect();
    let only_in = |own: &[&str], others: &[&str]| -> Vec<String> {
        let names = own.iter().filter(|name| !others.contains(name));
        names.map(|name| without_type(name).to_owned()).collect()
    };
    Some(NameChanges { added: only_in(&planned, &imported), removed: only_in(&imported, &planned) })
}

fn without_type(name: &str) -> &str {
    name.strip_prefix("DNS:").or(name.strip_prefix("IP:")).unwrap_or(name)
}
