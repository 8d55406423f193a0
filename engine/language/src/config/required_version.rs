//! `required_version` constraints, in Terraform's syntax: `>= 1.2, < 2.0`, `~> 1.2.3`, `!= 1.4.0`.

use std::cmp::Ordering;

use crate::diag::Diagnostic;
use crate::source::Span;

/// The version of this Quorate build.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The `required_version` of a module.
#[derive(Clone, Debug)]
pub struct RequiredVersion {
    /// The constraints, separated by commas.
    pub constraints: String,
    /// Where they are written.
    pub span: Span,
}

impl RequiredVersion {
    /// Checks that this build of Quorate satisfies the constraints.
    ///
    /// # Errors
    /// Also fails if a constraint is malformed.
    pub fn check(&self) -> Result<(), Box<Diagnostic>> {
        let RequiredVersion { constraints, span } = self;
        let error = match allows(constraints, VERSION) {
            Some(true) => return Ok(()),
            Some(false) => {
                let detail =
                    format!("This module requires Quorate {constraints}, but this is {VERSION}.");
                Diagnostic::error("Unsupported Quorate version", detail).help(
                    "Install a version that the constraint allows. Change the constraint only if \
                     everyone who uses this state moves to this version.",
                )
            }
            None => {
                let detail = format!("{constraints:?} is not a valid version constraint.");
                Diagnostic::error("Invalid version constraint", detail)
                    .help("Use a constraint such as \">= 1.2, < 2.0\" or \"~> 1.2\".")
            }
        };
        Err(Box::new(error.at(*span)))
    }
}

/// Returns whether `version` satisfies all constraints, or `None` if one is malformed.
fn allows(constraints: &str, version: &str) -> Option<bool> {
    let version = numbers(version.split(['-', '+']).next()?)?;
    let mut is_allowed = true;
    for constraint in constraints.split(',') {
        is_allowed &= allows_one(constraint.trim(), &version)?;
    }
    Some(is_allowed)
}

fn allows_one(constraint: &str, version: &[u64]) -> Option<bool> {
    let length = constraint.find(|c: char| !"<>=!~".contains(c))?;
    let (operator, text) = constraint.split_at(length);
    let wanted = numbers(text.trim())?;
    let order = compare(version, &wanted);
    Some(match operator {
        "" | "=" => order == Ordering::Equal,
        "!=" => order != Ordering::Equal,
        ">" => order == Ordering::Greater,
        ">=" => order != Ordering::Less,
        "<" => order == Ordering::Less,
        "<=" => order != Ordering::Greater,
        // Only the rightmost specified component may increase.
        "~>" => {
            let fixed = wanted.len() - 1;
            let same = (0..fixed).all(|index| component(version, index) == wanted[index]);
            same && order != Ordering::Less
        }
        _ => return None,
    })
}

/// Compares two versions, treating missing components as zero.
fn compare(a: &[u64], b: &[u64]) -> Ordering {
    let indexes = 0..a.len().max(b.len());
    let orders = indexes.map(|index| component(a, index).cmp(&component(b, index)));
    orders.fold(Ordering::Equal, Ordering::then)
}

fn component(version: &[u64], index: usize) -> u64 {
    version.get(index).copied().unwrap_or(0)
}

fn numbers(text: &str) -> Option<Vec<u64>> {
    let text = text.strip_prefix('v').unwrap_or(text);
    text.split('.').map(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constraints_match_terraform() {
        for (constraints, allowed) in [
            ("1.4.2", Some(true)),
            ("= 1.4", Some(false)),
            ("v1.4.2", Some(true)),
            ("!= 1.4.2", Some(false)),
            (">= 1.4, < 2.0.0", Some(true)),
            ("> 1.4.2", Some(false)),
            ("<=1.4.2", Some(true)),
            ("~> 1.3", Some(true)),
            ("~> 1.4.0", Some(true)),
            ("~> 1.3.9", Some(false)),
            ("~> 1", Some(true)),
            ("~> 1.5", Some(false)),
            (">= 99", Some(false)),
            ("", None),
            ("latest", None),
            ("=> 1.0", None),
            ("1.x", None),
            (">= 1.0,", None),
        ] {
            assert_eq!(allows(constraints, "1.4.2"), allowed, "{constraints}");
        }
        assert_eq!(allows(">= 0.2", "0.2.0-rc1+x"), Some(true));
    }
}
