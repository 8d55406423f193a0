//! Compares our results with those recorded from `terraform console` (Terraform 1.11.4).
//!
//! Each case is `>>> expression` followed by the expected output: either the value as the console
//! prints it, or `!` with the summary and detail of the error.
//!
//! One difference is deliberate: a sensitive index makes the result sensitive.

use super::{Constants, evaluate};
use crate::diag::Diagnostics;
use crate::source::SourceId;
use crate::syntax::parse_expression;

/// How much of a function argument error is compared.
#[derive(Clone, Copy, PartialEq)]
enum Details {
    /// Only the summaries of the messages are compared.
    OfEvaluation,
    /// All messages are compared.
    All,
}

fn answer(text: &str, details: Details) -> String {
    let expr = match parse_expression(text, SourceId(0)) {
        Ok(expr) => expr,
        Err(problem) => return format!("! {}: {}", problem.summary, problem.detail),
    };
    let mut diagnostics = Diagnostics::default();
    match evaluate(&expr, &Constants::default(), &mut diagnostics) {
        Ok(value) => value.to_console(),
        Err(_) => {
            let problem = diagnostics.iter().next().expect("a failure is reported");
            let of_function = problem.summary == "Invalid function argument";
            if of_function && details == Details::OfEvaluation {
                return format!("! {}", problem.summary);
            }
            let detail: Vec<&str> = problem.detail.split_whitespace().collect();
            format!("! {}: {}", problem.summary, detail.join(" "))
        }
    }
}

fn check(table: &str, details: Details) {
    let mut wrong = String::new();
    for case in table.split(">>> ").skip(1) {
        let case = case.trim_end();
        let theirs = case.char_indices().filter(|(_, c)| *c == '\n').map(|(at, _)| at);
        // An expression may span several lines, so try every line break as the separator.
        let agrees = |split: usize| answer(&case[..split], details) == case[split + 1..];
        if !theirs.clone().any(agrees) {
            let at = theirs.clone().next().unwrap_or(0);
            wrong.push_str(&format!("{case}\n  ours: {}\n\n", answer(&case[..at], details)));
        }
    }
    assert!(wrong.is_empty(), "results differ from Terraform's:\n{wrong}");
}

#[test]
fn expressions() {
    check(include_str!("terraform_answers/expressions.txt"), Details::OfEvaluation);
}

#[test]
fn templates() {
    check(include_str!("terraform_answers/templates.txt"), Details::OfEvaluation);
}

#[test]
fn type_unification() {
    check(include_str!("terraform_answers/common_types.txt"), Details::All);
}

#[test]
fn function_calls_and_full_error_messages() {
    check(include_str!("terraform_answers/console.txt"), Details::All);
}
