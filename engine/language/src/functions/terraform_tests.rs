//! Compares our results with those recorded from `terraform console` (Terraform 1.11.4).
//!
//! Each line is `expression => result`. The result is JSON, `?` for unknown, or `!` and Terraform's
//! error message. In that case we must fail too, but the wording may differ.

use crate::diag::Diagnostics;
use crate::eval::{self, Constants};
use crate::source::SourceId;
use crate::syntax::parse_expression;
use crate::value::Value;

fn evaluate(text: &str) -> Result<Value, String> {
    let expr = parse_expression(text, SourceId(0)).map_err(|problem| format!("{problem:?}"))?;
    let mut diagnostics = Diagnostics::default();
    let value = eval::evaluate(&expr, &Constants::default(), &mut diagnostics);
    value.map_err(|_| diagnostics.iter().map(|problem| problem.detail.as_str()).collect())
}

/// Compares two values as JSON, which does not distinguish lists from tuples.
fn same(ours: &Value, theirs: &Value) -> bool {
    if let (Some(ours), Some(theirs)) = (ours.elements(), theirs.elements()) {
        return ours.len() == theirs.len() && ours.iter().zip(theirs).all(|(a, b)| same(a, b));
    }
    if let (Some(ours), Some(theirs)) = (ours.entries(), theirs.entries()) {
        let mut pairs = ours.iter().zip(theirs);
        return ours.len() == theirs.len() && pairs.all(|(a, b)| a.0 == b.0 && same(a.1, b.1));
    }
    ours.is_null() && theirs.is_null() || ours == theirs
}

fn check(line: &str) -> Result<(), String> {
    let (expr, answer) = line.split_once("  =>  ").expect(line);
    let ours = evaluate(expr);
    let agree = match (&ours, answer) {
        (Err(_), answer) => answer.starts_with('!'),
        (Ok(ours), "S") => ours.has_sensitive(),
        (Ok(ours), "?") => ours.is_unknown(),
        (Ok(ours), answer) => {
            !answer.starts_with('!')
                && same(ours, &evaluate(&answer.replace("${", "$${")).expect(answer))
        }
    };
    if agree { Ok(()) } else { Err(format!("{expr}\n  theirs {answer}\n  ours   {ours:?}\n")) }
}

fn check_table(table: &str) {
    let wrong: Vec<_> = table.lines().filter_map(|line| check(line).err()).collect();
    assert!(wrong.is_empty(), "{} lines differ:\n{}", wrong.len(), wrong.concat());
}

#[test]
fn strings() {
    check_table(include_str!("terraform_answers/string.txt"));
}

#[test]
fn encodings() {
    check_table(include_str!("terraform_answers/encoding.txt"));
}

#[test]
fn hashes() {
    check_table(include_str!("terraform_answers/hash.txt"));
}

#[test]
fn networks() {
    check_table(include_str!("terraform_answers/network.txt"));
}

#[test]
fn paths() {
    check_table(include_str!("terraform_answers/file.txt"));
}

#[test]
fn numbers() {
    check_table(include_str!("terraform_answers/numeric.txt"));
}

#[test]
fn collections() {
    check_table(include_str!("terraform_answers/collection.txt"));
}

#[test]
fn conversions() {
    check_table(include_str!("terraform_answers/conversion.txt"));
}

#[test]
fn formats() {
    check_table(include_str!("terraform_answers/format.txt"));
}

#[test]
fn json() {
    check_table(include_str!("terraform_answers/json.txt"));
}

#[test]
fn yaml() {
    check_table(include_str!("terraform_answers/yaml.txt"));
}

#[test]
fn more() {
    check_table(include_str!("terraform_answers/more.txt"));
}
