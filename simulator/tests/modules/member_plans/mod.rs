//! Tests the plan of one member, from text files of observations and expected steps. No host and no
//! simulator is involved. `member_plans/README.md` describes the format.

mod input;
mod plan;

use std::collections::BTreeSet;
use std::fs;

use crate::decisions::member_rows;
use input::Input;

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/modules/member_plans/cases");
const SEPARATOR: &str = "----\n";

#[test]
fn plans_are_as_expected_and_cover_the_decision_table() {
    let overwrites = std::env::var("SNAPSHOTS").is_ok_and(|action| action == "overwrite");
    let mut decisions = BTreeSet::new();
    let mut failures = Vec::new();
    for entry in fs::read_dir(CASES).unwrap() {
        let path = entry.unwrap().path();
        // If a case panics, the last line of the output names it.
        println!("{}", path.display());
        let text = fs::read_to_string(&path).unwrap();
        let (input, expected) = text.split_once(SEPARATOR).unwrap();
        let (decision, outcome) = plan::describe(&Input::parse(input));
        let actual = format!("{decision}\n{outcome}");
        if overwrites {
            fs::write(&path, format!("{input}{SEPARATOR}{actual}")).unwrap();
        } else if actual != expected {
            failures.push(format!("{} expects:\n{expected}but got:\n{actual}", path.display()));
        }
        decisions.insert(decision);
    }
    for row in member_rows() {
        if !decisions.iter().any(|decision| decision.starts_with(&row)) {
            failures.push(format!("No case reaches {row}."));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
