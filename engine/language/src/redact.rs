//! Hides secrets in the text that an error quotes, because errors end up in the logs of pipelines.
//!
//! A value that is marked as sensitive is never printed. This is for text that has not become such
//! a value. Each hidden byte becomes an asterisk, so that positions in the text stay valid.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::{Captures, Regex};

/// An age identity, or the password in a URL. The first group stays, and the second is the secret.
static MISPLACED: LazyLock<[Regex; 2]> = LazyLock::new(|| {
    [r"(?i)(AGE-SECRET-KEY-1)([A-Z0-9]{8,})()", r#"(://[^/\s:@"]*:)([^\s@"]+)(@)"#].map(pattern)
});

/// A line of a variables file: any `name =` or `"name":`, and the rest.
static ASSIGNMENT: LazyLock<Regex> =
    LazyLock::new(|| pattern(r#"(?m)^([ \t]*(?:[\w-]+ += *|"[\w-]+": *)?)(.+)()$"#));

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the patterns are constant")
}

fn hide<'t>(secrets: &Regex, text: &'t str) -> Cow<'t, str> {
    secrets.replace_all(text, |found: &Captures<'_>| {
        format!("{}{}{}", &found[1], "*".repeat(found[2].len()), &found[3])
    })
}

/// Hides the secrets that can be recognized by their form.
pub fn misplaced_secrets(text: &str) -> String {
    MISPLACED.iter().fold(text.to_owned(), |text, secret| hide(secret, &text).into_owned())
}

/// Hides all but the names in a variables file. It need not be valid, and so cannot be parsed.
pub(crate) fn assigned_values(text: &str) -> String {
    hide(&ASSIGNMENT, text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_and_password_are_hidden_and_nothing_else() {
        for (text, expected) in [
            ("[\"AGE-SECRET-KEY-1GQ9778VQ\"]", "[\"AGE-SECRET-KEY-1********\"]"),
            ("age-secret-key-1gq9778vq", "age-secret-key-1********"),
            ("https://ada:pä/s@s3.invalid:9000", "https://ada:*****@s3.invalid:9000"),
        ] {
            assert_eq!(misplaced_secrets(text), expected);
        }
        for text in ["starts with AGE-SECRET-KEY-1, as", "ssh://root@a", "https://a:2379 b@c"] {
            assert_eq!(misplaced_secrets(text), text);
        }
    }

    #[test]
    fn variables_file_keeps_its_names_and_positions() {
        let text = "key = \"sé\n\n  \"b\": 1,\nYWJj==\n";
        assert_eq!(assigned_values(text), "key = ****\n\n  \"b\": **\n******\n");
    }
}
