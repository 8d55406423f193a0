//! The names of users and groups on hosts.

/// Returns true for a name or numeric ID that `chown` cannot take for an option or for two names.
pub fn is_valid_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_.-$@".contains(c);
    !name.is_empty() && !name.starts_with('-') && name.chars().all(is_allowed)
}
