//! Fuzzes formatting and expression evaluation with arbitrary text.
//!
//! A panic, stack overflow, timeout or out-of-memory condition is a bug. So is valid input that
//! cannot be formatted, and formatted output that is rejected or changes when formatted again.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_language::diag::{Diagnostics, Fault};
use quorate_language::eval::{Constants, evaluate_for_console};
use quorate_language::source::SourceId;
use quorate_language::syntax::{self, parse_expression};

const SOURCE: SourceId = SourceId(0);

fuzz_target!(|text: &str| {
    check_format(text);
    value(text);
});

fn check_format(text: &str) {
    let once = match syntax::format(text, SOURCE) {
        Ok(once) => once,
        Err(refused) => return assert_ne!(refused.fault, Fault::Bug, "{refused:?}"),
    };
    match syntax::format(&once, SOURCE) {
        Ok(twice) => assert_eq!(once, twice, "formatting is not idempotent"),
        Err(refused) => panic!("the formatted output was rejected: {refused:?}\n{once}"),
    }
}

fn value(text: &str) {
    let Ok(expr) = parse_expression(text, SOURCE) else { return };
    let mut diagnostics = Diagnostics::default();
    // Evaluation may fail, but never with an internal error.
    let _ = evaluate_for_console(&expr, &Constants::default(), &mut diagnostics);
    assert_ne!(diagnostics.worst_fault(), Some(Fault::Bug), "{diagnostics:?}");
}
