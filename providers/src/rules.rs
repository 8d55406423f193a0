//! Attribute validators for [`Attr::validated_by`]. Each returns a clause that names the problem.
//!
//! [`Attr::validated_by`]: quorate_engine::provider::schema::Attr::validated_by

use std::net::{Ipv4Addr, Ipv6Addr};

use quorate_engine::value::Value;
use quorate_transport::account;
use quorate_transport::path::objection;

/// Validates a path on a host.
pub fn no_path(value: &Value) -> Option<String> {
    let path = value.as_str()?;
    objection(path).map(|objection| format!("`{path}` is not a valid host path: {objection}"))
}

/// Validates a path for a systemd unit file, where words are split and `%` and `$` expanded.
pub fn no_path_in_unit(value: &Value) -> Option<String> {
    let path = value.as_str()?;
    let objection =
        || format!("`{path}` cannot be used in a unit file; use letters, digits and -_./:@=,+");
    no_path(value).or_else(|| (!is_unit_word(path)).then(objection))
}

/// True if systemd passes a word on unchanged: no spaces, quotes, `%` or `$`.
pub fn is_unit_word(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:@=,+".contains(c))
}

/// Validates a timeout in seconds.
pub fn no_timeout(value: &Value) -> Option<String> {
    let Value::Number(seconds) = value.bare() else { return None };
    if seconds.as_i64().is_some_and(|seconds| (10..=86_400).contains(&seconds)) {
        return None;
    }
    Some("the timeout must be a whole number of seconds from 10 to 86400".to_owned())
}

/// Validates a number of hours.
pub fn no_hours(value: &Value) -> Option<String> {
    let Value::Number(hours) = value.bare() else { return None };
    hours.as_i64().is_none().then(|| "it must be a whole number of hours".to_owned())
}

/// Validates a file mode.
pub fn no_mode(value: &Value) -> Option<String> {
    let given = value.as_str().filter(|text| octal(text).is_none())?;
    Some(format!("`{given}` is not a valid mode; use octal, such as \"0644\""))
}

/// Parses an octal file mode.
pub fn octal(text: &str) -> Option<u32> {
    let digits = text.len() <= 5 && text.len() >= 3 && text.bytes().all(|b| b.is_ascii_digit());
    u32::from_str_radix(text, 8).ok().filter(|mode| digits && *mode <= 0o7777)
}

/// Validates a user or group.
pub fn no_account(value: &Value) -> Option<String> {
    let name = value.as_str().filter(|name| !account::is_valid_name(name))?;
    Some(format!("`{name}` is not a valid user or group name or ID"))
}

/// Validates the name of a systemd unit.
pub fn no_unit(value: &Value) -> Option<String> {
    let name = value.as_str()?;
    let odd = |c: char| !(c.is_ascii_alphanumeric() || ":-_.\\@".contains(c));
    let is_odd = !name.contains('.') || name.starts_with(['-', '.']) || name.contains(odd);
    is_odd.then(|| {
        format!("`{name}` is not a valid unit name; include the type, as in `crio.service`")
    })
}

/// Validates the name of a Kubernetes object.
pub fn no_subdomain(value: &Value) -> Option<String> {
    let name = value.as_str().filter(|name| !is_subdomain(name))?;
    Some(format!("`{name}` is not a lower-case RFC 1123 subdomain, such as a hostname"))
}

/// Validates the name of a node.
pub fn no_node_name(value: &Value) -> Option<String> {
    // The kubelet registers the name as the label `kubernetes.io/hostname` too, and the API server
    // refuses a longer value. (k8s.io/apimachinery, pkg/util/validation: `LabelValueMaxLength`)
    const MAX_LENGTH: usize = 63;
    let name = value.as_str()?;
    if name.len() > MAX_LENGTH {
        return Some(format!("`{name}` is longer than the {MAX_LENGTH} characters of a node name"));
    }
    no_subdomain(value)
}

/// Validates the address of a machine.
pub fn no_address(value: &Value) -> Option<String> {
    objection_to_address(value.as_str()?)
}

/// Returns why a text is a mistyped address. Any name may be an alias in the SSH configuration.
pub fn objection_to_address(address: &str) -> Option<String> {
    // The zone of a link-local address follows a `%`.
    let without_zone = address.split('%').next().unwrap_or(address);
    if address.contains(':') && without_zone.parse::<Ipv6Addr>().is_err() {
        return Some(format!(
            "`{address}` is not an address or a host name. Write it without a port or brackets. \
             An SSH port belongs in your SSH configuration, or in the `port` of a `data \"host\"`"
        ));
    }
    // ssh reads 10.0.0.021 as 10.0.0.17, and 10.0.21 as 10.0.0.21, so it would reach a machine.
    let is_numeric = address.chars().all(|letter| letter.is_ascii_digit() || letter == '.');
    if is_numeric && address.contains('.') && address.parse::<Ipv4Addr>().is_err() {
        return Some(format!(
            "`{address}` is not an IPv4 address, which has four numbers up to 255 without leading \
             zeros"
        ));
    }
    None
}

/// Validates PEM certificates, which are stored and copied in plaintext.
pub fn no_private_key(value: &Value) -> Option<String> {
    value.as_str()?.contains("PRIVATE KEY-----").then(|| {
        "it has a private key, and must have only certificates. If one file has both, extract the \
         certificate with `openssl x509 -in FILE -out ca.crt`"
            .to_owned()
    })
}

/// True for an RFC 1123 subdomain: lower-case letters, digits, `-` and `.`.
pub fn is_subdomain(name: &str) -> bool {
    let label = |label: &str| {
        !label.is_empty()
            && label.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    name.len() <= 253 && name.split('.').all(label)
}

/// Validates environment variable names. kubelet ignores a pod with invalid ones.
pub fn no_variables(value: &Value) -> Option<String> {
    let usual = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    let odd = |name: &&str| {
        name.is_empty()
            || name.starts_with(|c: char| c.is_ascii_digit())
            || !name.chars().all(usual)
    };
    let name = value.entries()?.keys().map(|name| &**name).find(odd)?;
    Some(format!("`{name}` is not a valid environment variable name"))
}

/// Validates that each string in a list or map is a single line.
pub fn no_lines(value: &Value) -> Option<String> {
    let odd = value
        .parts()
        .find_map(|part| part.as_str().filter(|text| text.contains(char::is_control)))?;
    Some(format!("`{odd}` contains a line break or another control character"))
}

#[cfg(test)]
mod tests {
    use quorate_engine::provider::schema::Role;
    use quorate_engine::value::Type;

    use super::*;

    #[test]
    fn values_that_could_inject_words_or_lines_are_rejected() {
        type Rule = fn(&Value) -> Option<String>;
        let (longest, too_long) = ("w".repeat(63), "w".repeat(64));
        let table: [(Rule, &[&str], &[&str]); 9] = [
            (no_node_name, &["w0.example.org", &longest], &["W0", "w_0", &too_long]),
            (
                no_address,
                &["10.0.0.21", "fd00::21", "fe80::1%eth0", "W0.example.org", "my_alias", "7"],
                &["10.0.0.21:2222", "w0:22", "[fd00::21]", "10.0.0.021", "10.0.21", "10.0.0.256"],
            ),
            (no_path, &["/a b/ü", "/x"], &["etc", "/a/../b", "/a\nb", "/a/", ""]),
            (
                no_path_in_unit,
                &["/usr/bin/etcd"],
                &["/usr/bin/my etcd", "/a%n", "/$x", "/a\"b", "bin"],
            ),
            (no_mode, &["0644", "644", "1777"], &["493", "rw", "", "99999"]),
            (
                no_account,
                &["etcd", "1000", "a$"],
                &["", "-a", "a:b", "a\nExecStartPre=/evil", "a b"],
            ),
            (
                no_unit,
                &["etcd.service", "a@b.timer"],
                &["etcd", "../x.service", "a b.service", "-a.x"],
            ),
            (no_subdomain, &["etcd", "etcd-events"], &["A", "a b", "a/b", "", "a\nb"]),
            (no_lines, &[], &[]),
        ];
        for (rule, good, bad) in table {
            good.iter().for_each(|text| assert_eq!(rule(&(*text).into()), None, "{text}"));
            bad.iter().for_each(|text| assert!(rule(&(*text).into()).is_some(), "{text:?}"));
            assert_eq!(rule(&Value::unknown(Type::String)), None);
        }
    }

    #[test]
    fn elements_of_lists_and_maps_are_validated() {
        let map = |key: &str, value: &str| Value::map(Type::String, [(key, value.into())]);
        assert_eq!(no_variables(&map("ETCD_X", "a\nb")), None);
        for name in ["A=B", "A B", "", "1A"] {
            assert!(no_variables(&map(name, "")).is_some(), "{name}");
        }
        assert_eq!(no_lines(&map("a", "b c")), None);
        assert!(no_lines(&map("a", "1\nkernel.panic = 1")).is_some());
        assert!(no_lines(&Value::list(Type::String, ["a\nb".into()])).is_some());
    }

    /// Ensures that new resource types validate their paths before a host is queried.
    #[test]
    fn every_path_of_every_type_is_checked() {
        let registry = crate::registry::resource_types();
        for kind in registry.resource_kinds() {
            let schema = registry.find_resource(kind).unwrap().schema();
            let is_path =
                |name: &str| name == "path" || name.ends_with("_path") || name.ends_with("_dir");
            let given = schema.attrs.iter().filter(|attr| attr.role != Role::Computed);
            for attr in given.filter(|attr| is_path(attr.name) || attr.name.ends_with("_file")) {
                assert!(attr.validation_error(&"/a\nb".into()).is_some(), "{kind}.{}", attr.name);
            }
        }
    }
}
