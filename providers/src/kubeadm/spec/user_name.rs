//! The names of the people who use a cluster, and the usernames in their certificates.
//!
//! A certificate cannot be revoked, and is valid for as long as a binding has its username. So the
//! username has a random suffix, and a new suffix ends all earlier certificates.

use crate::tls::{KeyError, random_hex};

/// With its suffix, a name must fit the 64 characters of a common name. (RFC 5280, appendix A.1)
const MAX_LEN: usize = 50;
const SUFFIX_BYTES: usize = 6;
/// The name for a login name that has no usable character.
const FALLBACK: &str = "admin";

/// The rule of [`is_valid`], for messages.
pub const RULE: &str = "a user's name has up to 50 letters, digits and the characters _ . @ -, and \
                        starts with a letter, a digit or _";

fn may_start_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// There is no `:`, because Kubernetes trusts some usernames as they are, such as `system:node:a`.
fn may_be_in_name(letter: char) -> bool {
    may_start_name(letter) || ".@-".contains(letter)
}

/// Returns true if a user can have this name.
pub fn is_valid(name: &str) -> bool {
    name.len() <= MAX_LEN && name.starts_with(may_start_name) && name.chars().all(may_be_in_name)
}

/// Returns the valid name that is closest to a login name.
pub fn of_login(login: &str) -> String {
    let letters = login.chars().skip_while(|letter| !may_start_name(*letter)).take(MAX_LEN);
    let name: String =
        letters.map(|letter| if may_be_in_name(letter) { letter } else { '-' }).collect();
    if name.is_empty() { FALLBACK.to_owned() } else { name }
}

/// Returns a username for the user `name` that no certificate has yet.
pub(crate) fn new_username(name: &str) -> Result<String, KeyError> {
    Ok(format!("{name}-{}", random_hex(SUFFIX_BYTES)?.as_str()))
}

/// Returns true if [`new_username`] can have returned `username` for this `name`.
pub(crate) fn is_username_of(username: &str, name: &str) -> bool {
    let suffix = username.strip_prefix(name).and_then(|rest| rest.strip_prefix('-'));
    suffix.is_some_and(|suffix| {
        suffix.len() == 2 * SUFFIX_BYTES && suffix.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_login_name_gives_a_valid_name() {
        let long = "a".repeat(80);
        for (login, name) in [
            ("ada", "ada"),
            ("Ada.L@example.org", "Ada.L@example.org"),
            ("CORP\\ada l", "CORP-ada-l"),
            ("system:node:cp0", "system-node-cp0"),
            ("-${x}\"", "x--"),
            ("愛", "admin"),
            ("", "admin"),
            (&long, &long[..MAX_LEN]),
        ] {
            assert_eq!(of_login(login), name);
            assert!(is_valid(name), "{name}");
            assert_eq!(is_valid(login), login == name, "{login}");
        }
    }

    #[test]
    fn username_is_new_each_time_and_belongs_to_one_name() {
        let username = new_username("ada-l").unwrap();
        assert_ne!(username, new_username("ada-l").unwrap());
        assert!(is_username_of(&username, "ada-l") && !is_username_of(&username, "ada"));
        assert!(new_username(&"a".repeat(MAX_LEN)).unwrap().len() <= 64);
    }
}
