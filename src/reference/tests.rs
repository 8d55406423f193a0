use std::path::Path;
use std::sync::Arc;

use quorate_engine::evaluation::Inputs;
use quorate_engine::validate::validate;

use super::*;

const RESOURCES: &str = "# Resources and data sources

This page is generated from the schemas. `quorate explain TYPE` prints one entry.
To import an existing object, use an `import` block or `quorate import ADDRESS ID`.

";
const MODULES: &str = "# Built-in modules

This page is generated from the modules' variables and outputs. `quorate explain MODULE` prints one
entry.
The examples simulate hosts in local directories. Omit `transport` to connect to hosts over SSH.

";

fn page(head: &str, entries: &[Entry]) -> String {
    let link = |entry: &Entry| {
        let anchor = entry.name.replace(['.', ':'], "");
        format!("- [{}](#{anchor}): {}\n", entry.name, entry.about)
    };
    let contents: String = entries.iter().map(link).collect();
    let all: Vec<String> = entries.iter().map(Entry::to_string).collect();
    format!("{head}{contents}\n{}", all.join("\n"))
}

/// `SNAPSHOTS=overwrite` writes the pages.
#[test]
fn reference_pages_are_up_to_date() {
    for (name, page) in
        [("resources", page(RESOURCES, &types())), ("modules", page(MODULES, &modules()))]
    {
        let path = format!("{}/docs/reference/{name}.md", env!("CARGO_MANIFEST_DIR"));
        snapbox::assert_data_eq!(page, snapbox::Data::read_from(Path::new(&path), None).raw());
    }
}

#[test]
fn everything_is_described_and_has_an_example() {
    for entry in types().iter().chain(&modules()) {
        assert!(!entry.example.is_empty(), "{}", entry.name);
        for field in entry.arguments.iter().chain(&entry.results) {
            let is_sentence = field.about.ends_with('.') && !field.about.starts_with("Whether");
            assert!(is_sentence, "{} {}: {}", entry.name, field.name, field.about);
        }
    }
}

#[test]
fn examples_form_a_valid_configuration() {
    let texts = EXAMPLES.iter().map(|(name, text)| (format!("{name}.hcl"), *text));
    assert_valid(texts.chain([("former-ca.crt".to_owned(), "")]).collect());
}

/// Asserts that `quorate validate` reports nothing for a configuration without variables.
pub(crate) fn assert_valid(files: MemoryFiles) {
    let (mut sources, mut diagnostics) = (Sources::default(), Diagnostics::default());
    let config = load(".", &files, &builtin_modules(), &mut sources, &mut diagnostics).unwrap();
    let (variables, files) = (Default::default(), Arc::new(files));
    let inputs =
        Inputs { config: Arc::new(config), variables, registry: registry(), files, now: 0 };
    assert!(
        validate(&inputs, &mut diagnostics).is_ok() && diagnostics.is_empty(),
        "{diagnostics:#?}"
    );
}
