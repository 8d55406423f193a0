//! Validates the import ID of an object on a host: `PATH` or `HOST:PATH`.
//!
//! The configuration already has the host and the path, so the ID only has to match them.

use quorate_engine::advice::Help;
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;

use crate::attrs;

/// Checks an import ID against the configured host and path.
///
/// # Errors
/// Fails if the ID names a different host or path.
pub(crate) fn confirm(
    id: &str,
    config: &Value,
    attr: &'static str,
    path: &str,
) -> Result<(), Refusal> {
    let host = attrs::host(config)?;
    let (named, given) = match id.split_once(':') {
        Some((named, given)) if !id.starts_with('/') => (Some(named), given),
        _ => (None, id),
    };
    if named.is_some_and(|named| *named != *host.name) {
        let detail = format!("The ID {id:?} does not match the configured host, {host}.");
        return Err(Refusal::of("host", mismatch(detail, &host.name, path)));
    }
    if !given.starts_with('/') || given != path {
        let detail = format!("The ID {id:?} does not match the configured path, {path}.");
        return Err(Refusal::of(attr, mismatch(detail, &host.name, path)));
    }
    Ok(())
}

fn mismatch(detail: String, host: &str, path: &str) -> Diagnostic {
    let help = format!(
        "Use the ID {path:?} or {:?}, or change the configuration.",
        format!("{host}:{path}")
    );
    Diagnostic::error("Invalid import ID", detail).help(help)
}

/// Returns an import error that is specific to a resource type.
pub(crate) fn refused(detail: impl Into<String>, help: impl Into<Help>) -> Refusal {
    Diagnostic::error("Cannot import this object", detail).help(help).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    #[test]
    fn id_must_match_host_and_path() {
        let config = Value::object([("host", testing::host_value("infra0"))]);
        let check =
            |id: &str| confirm(id, &config, "path", "/etc/x").map_err(|refusal| refusal.attr);
        assert_eq!(check("/etc/x"), Ok(()));
        assert_eq!(check("infra0:/etc/x"), Ok(()));
        assert_eq!(check("infra1:/etc/x"), Err(Some("host")));
        for id in ["/etc/y", "infra0:/etc/y", "x", "infra0:", ":"] {
            assert!(check(id).is_err(), "{id}");
        }
        let nowhere = Value::object([("host", Value::unknown(quorate_engine::value::Type::Any))]);
        let refusal = confirm("/etc/x", &nowhere, "path", "/etc/x").unwrap_err();
        assert_eq!(refusal.diagnostic.summary, "Host not known at plan time");
    }
}
