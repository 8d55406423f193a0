//! Explains which configuration lines, variables and objects cause a change.

use std::collections::BTreeSet;

use quorate_engine::plan::{Cause, Causes};
use quorate_engine::provider::schema::Role;
use quorate_engine::value::Text;

use super::schemas::attr;
use crate::wording::text::some_of;

/// Returns one line per cause: `(because var.members changes cluster)`.
pub fn lines(kind: &str, causes: &Causes) -> Vec<String> {
    let mut lines = Vec::new();
    for (cause, attrs) in causes {
        let relevant = relevant(kind, attrs);
        let was = if relevant.len() == 1 { "was" } else { "were" };
        let names = some_of(&relevant);
        let line = match cause {
            Cause::Drift if relevant.is_empty() => {
                "(because the host was changed outside of Quorate)".to_owned()
            }
            Cause::Drift => format!("(because {names} {was} changed outside of Quorate)"),
            Cause::Object(addr) if relevant.is_empty() => format!("(because {addr} changes)"),
            Cause::Object(addr) => format!("(because {addr} changes, which affects {names})"),
            Cause::Variable(_) | Cause::Line(_) => {
                let places = sources_of(causes, attrs);
                let one_of = if places.len() > 1 { "one of " } else { "" };
                format!("(because {one_of}{} changes {names})", some_of(&places))
            }
        };
        // Several causes can produce the same line.
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    lines
}

/// Returns the variables and configuration lines that affect exactly these attributes.
fn sources_of(causes: &Causes, attrs: &BTreeSet<Text>) -> Vec<String> {
    let same = causes.iter().filter(|(_, others)| others == attrs);
    let place = |(cause, _): &(Cause, BTreeSet<Text>)| match cause {
        Cause::Variable(name) => Some(format!("var.{name}")),
        Cause::Line(place) => Some(place.clone()),
        Cause::Drift | Cause::Object(_) => None,
    };
    same.filter_map(place).collect()
}

/// Returns the attributes worth naming: the configurable ones, or else the non-internal ones.
fn relevant(kind: &str, names: &BTreeSet<Text>) -> Vec<String> {
    let is_read = |name: &String| attr(kind, name).is_none_or(|attr| !attr.is_internal);
    let is_written =
        |name: &String| attr(kind, name).is_none_or(|attr| attr.role != Role::Computed);
    let mut relevant: Vec<String> = names.iter().map(ToString::to_string).filter(is_read).collect();
    if relevant.iter().any(is_written) {
        relevant.retain(is_written);
    }
    relevant
}

#[cfg(test)]
mod tests {
    use super::*;

    fn causes(given: &[(Cause, &[&str])]) -> Causes {
        let attrs = |names: &[&str]| names.iter().map(|name| Text::from(*name)).collect();
        given.iter().map(|(cause, names)| (cause.clone(), attrs(names))).collect()
    }

    #[test]
    fn each_cause_renders_as_one_line() {
        let ca = "module.etcd.pki_ca.this".parse::<quorate_engine::addr::InstanceAddr>().unwrap();
        let given = causes(&[
            (Cause::Drift, &["mode", "owner"]),
            (Cause::Variable("members".into()), &["cluster"]),
            (Cause::Line("main.hcl:3".into()), &["path"]),
            (Cause::Object(ca.config()), &["ca"]),
        ]);
        assert_eq!(
            lines("host_file", &given),
            [
                "(because mode, owner were changed outside of Quorate)",
                "(because var.members changes cluster)",
                "(because main.hcl:3 changes path)",
                "(because module.etcd.pki_ca.this changes, which affects ca)",
            ]
        );
    }

    #[test]
    fn computed_and_internal_attributes_are_omitted() {
        let rendered = |kind, names| lines(kind, &causes(&[(Cause::Drift, names)])).concat();
        let outside = "was changed outside of Quorate)";
        assert_eq!(
            rendered("host_file", &["content", "sha256"]),
            format!("(because content {outside}")
        );
        assert_eq!(
            rendered("etcd_static_pod", &["files", "manifest"]),
            format!("(because manifest {outside}")
        );
        assert_eq!(rendered("etcd_static_pod", &["files"]), format!("(because the host {outside}"));
    }

    #[test]
    fn causes_of_the_same_attributes_are_merged() {
        let given = causes(&[
            (Cause::Variable("a".into()), &["content"]),
            (Cause::Variable("b".into()), &["content"]),
        ]);
        assert_eq!(lines("host_file", &given), ["(because one of var.a, var.b changes content)"]);
    }
}
