//! Tests of input that hcl-edit parses correctly only after masking, and of input that exceeds its
//! limits.

use super::{Expr, parse_body, parse_expression};
use crate::diag::Diagnostics;
use crate::eval::{Constants, evaluate_for_console};
use crate::source::SourceId;

const SOURCE: SourceId = SourceId(0);

fn evaluated(text: &str) -> String {
    let expr = parse_expression(text, SOURCE).unwrap_or_else(|e| panic!("{text}: {e:?}"));
    shown(&expr)
}

fn shown(expr: &Expr) -> String {
    let mut diagnostics = Diagnostics::default();
    evaluate_for_console(expr, &Constants::default(), &mut diagnostics)
        .unwrap_or_else(|_| panic!("{diagnostics:?}"))
        .split_whitespace()
        .collect::<Vec<_>>()
        .join("")
}

/// Evaluates the attribute `a` of a body.
fn of_body(text: &str) -> String {
    let body = parse_body(text, SOURCE).unwrap_or_else(|e| panic!("{text}: {e:?}"));
    let node = body.get_attribute("a").unwrap().value.clone();
    shown(&Expr::new(SOURCE, node))
}

#[test]
fn line_breaks_within_brackets_are_ignored() {
    for (text, expected) in [
        ("[for x in\n1\n+ 1 == 2\n? [1]\n: [2] : x]", "[1,]"),
        ("[for\nx\n,\ny in [1] :\nx\n+\ny\nif x\n==\n0]", "[1,]"),
        ("{for x in [1] : x => x\n+ 1\nif true\n&& true}", "{\"1\"=2}"),
        ("{for x in [1] : x\n=>\n x # c\n /* d\n*/ + 1}", "{\"1\"=2}"),
        ("(1\n+\n1)", "2"),
        ("-\n1", "-1"),
        ("[1][\n0\n]", "1"),
        ("\"%{ if true\n&& true }x%{ else\n}y%{\nendif }\"", "\"x\""),
        ("\"%{ for x in\n[1]\n}${x\n+ 1}%{ endfor }\"", "\"2\""),
        ("1\n+ 1", "2"),
        ("max(1\n,\n2\n)", "2"),
        ("[for x in [<<EOT\n  a\nEOT\n] : x\n== \"  a\\n\"]", "[true,]"),
        ("[\ntrue\n?\n1\n:\n2\n,\n!\ntrue]", "[1,false,]"),
    ] {
        assert_eq!(evaluated(text), expected, "{text}");
    }
    assert!(parse_expression("{ = 1, : 2 }", SOURCE).is_err());
    assert!(parse_expression("{\na = 1\n+ 1\n}", SOURCE).is_err());
    assert!(parse_body("a = 1\n+ 1\n", SOURCE).is_err());
}

#[test]
fn very_long_operator_chains_do_not_crash() {
    let evaluates = |text: String| {
        let mut diagnostics = Diagnostics::default();
        parse_expression(&text, SOURCE).is_ok_and(|expr| {
            evaluate_for_console(&expr, &Constants::default(), &mut diagnostics).is_ok()
        })
    };
    assert!(evaluates(format!("[1]{}", ".*".repeat(50_000))));
    assert!(evaluates(format!("[1]{}", "[*]".repeat(50))));
    for (first, next) in
        [("[1]", "[*]"), ("1", "[0]"), ("1", ".a"), ("", "!"), ("\"", "%{if true}")]
    {
        assert!(!evaluates(format!("{first}{}", next.repeat(50_000))), "{next}");
    }
}

#[test]
fn hcl_edit_parsing_bugs_are_worked_around() {
    for (text, expected) in [
        ("{ a = true ? length([]) : null\n(\"b\") = 1 }", "{\"a\"=0\"b\"=1}"),
        ("{ a = [] == 1 # c\n(\"b\") = 1 }", "{\"a\"=false\"b\"=1}"),
        ("[<<E\nE\n, <<-E\n  x\n  E\n] == [\"\", \"x\\n\"]", "true"),
        ("[for x in [1] : <<E\nx\nE\n== \"x\\n\" if <<E\nx\nE\n!= \"\"]", "[true,]"),
        ("1 # \r 2", "1"),
    ] {
        assert_eq!(evaluated(text), expected, "{text}");
        assert_eq!(of_body(&format!("a = {text}\nb = <<E\nx\nE\n")), expected, "{text}");
    }
    assert!(parse_body("a = (<<E\nx\nE)\n", SOURCE).is_err());
}

#[test]
fn hcl_edit_limits_are_reported() {
    let nested = |open: &str, close: &str| format!("{}1{}", open.repeat(70), close.repeat(70));
    for (text, expected) in [
        (nested("(", ")"), "at most 64 nested levels"),
        (nested("\"${", "}\""), "at most 64 nested levels"),
        (nested("false ? 0 : ", ""), "at most 64 nested levels"),
        (format!("0{}", " + 1".repeat(129)), "at most 128 chained binary operators"),
        ("1e400".to_owned(), "value of this number"),
        ("{ a = 1, a = 2 }".to_owned(), "already has"),
        ("{ a = 1, \"a\" = 2, \"a\" = 3 }".to_owned(), "already has"),
        ("<<E\nE: x\nE".to_owned(), "starts with E"),
    ] {
        let problem = parse_expression(&text, SOURCE).unwrap_err();
        assert!(problem.detail.contains(expected), "{text}: {problem:?}");
    }
}
