//! Property tests of parsing and formatting, using the fuzzer corpus and truncated files.

use std::fs;
use std::path::{Path, PathBuf};

use hcl::edit::structure::Body;

use super::format;
use crate::diag::{Diagnostics, Fault};
use crate::eval::{Constants, evaluate_for_console};
use crate::source::SourceId;
use crate::syntax::{Expr, parse_body, parse_expression};

const SOURCE: SourceId = SourceId(0);

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns the inputs in the fuzzer corpus.
fn corpus() -> Vec<String> {
    let dir = repository().join("fuzz/corpus/language");
    let files = fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path());
    let texts: Vec<String> = files.filter_map(|path| fs::read_to_string(path).ok()).collect();
    assert!(texts.len() > 100, "the corpus is missing: {}", texts.len());
    texts
}

/// Evaluates an expression as the console would, discarding the error details.
fn console_output(expr: &Expr) -> Result<String, ()> {
    let mut diagnostics = Diagnostics::default();
    let output = evaluate_for_console(expr, &Constants::default(), &mut diagnostics);
    assert_ne!(diagnostics.worst_fault(), Some(Fault::Bug), "{diagnostics:?}");
    output.map_err(drop)
}

/// Returns the values of the arguments in a body and in its blocks.
fn meaning(body: &Body) -> Vec<(String, Result<String, ()>)> {
    let argument = |attribute: &hcl::edit::structure::Attribute| {
        let node = attribute.value.clone();
        (attribute.key.to_string().trim().to_owned(), console_output(&Expr::new(SOURCE, node)))
    };
    let own = body.attributes().map(argument);
    own.chain(body.blocks().flat_map(|block| meaning(&block.body))).collect()
}

#[test]
fn formatting_preserves_meaning_and_is_idempotent() {
    let mut formatted = 0;
    for text in corpus() {
        for text in [text.clone(), format!("a = {text}\n"), format!("a = [{text}\n]\n")] {
            let once = match format(&text, SOURCE) {
                Ok(once) => once,
                Err(refused) => {
                    assert_ne!(refused.fault, Fault::Bug, "{text:?}: {refused:?}");
                    continue;
                }
            };
            let [before, after] = [&text, &once].map(|text| parse_body(text, SOURCE).unwrap());
            assert_eq!(meaning(&before), meaning(&after), "{text:?}");
            assert_eq!(format(&once, SOURCE).as_ref(), Ok(&once), "not idempotent: {text:?}");
            formatted += 1;
        }
    }
    assert!(formatted > 100, "only {formatted} inputs could be formatted");
}

#[test]
fn corpus_evaluates_without_panics_or_internal_errors() {
    for text in corpus() {
        if let Ok(expr) = parse_expression(&text, SOURCE) {
            let _ = console_output(&expr);
        }
    }
}

/// A file may be truncated anywhere, for example by a full disk.
#[test]
fn truncated_file_is_formatted_or_rejected() {
    let files = ["examples", "modules"].map(|dir| repository().join(dir));
    let mut seen = 0;
    for path in files.iter().flat_map(|dir| hcl_files(dir)) {
        let text = fs::read_to_string(&path).unwrap();
        // Sample longer files more sparsely, because each prefix is parsed from the start.
        let step = 1 + text.len() / 500;
        for end in (0..text.len()).filter(|end| text.is_char_boundary(*end)).step_by(step) {
            if let Ok(once) = format(&text[..end], SOURCE) {
                assert_eq!(format(&once, SOURCE), Ok(once), "{}, {end}", path.display());
            }
        }
        seen += 1;
    }
    assert!(seen > 2, "only {seen} files");
}

fn hcl_files(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(hcl_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "hcl") {
            found.push(path);
        }
    }
    found.sort();
    found
}
