use super::*;

const SOURCE: SourceId = SourceId(0);

fn formatted(text: &str) -> String {
    // Some of the recorded files have a byte order mark.
    let text = crate::text::decode(text.as_bytes()).unwrap();
    format(&text, SOURCE).unwrap_or_else(|refused| panic!("{text:?}: {refused:?}"))
}

/// `cases.json` holds inputs and the output of `terraform fmt` 1.11.4.
#[test]
fn output_matches_terraform_fmt() {
    let cases: Vec<(String, String)> = serde_json::from_str(include_str!("cases.json")).unwrap();
    let wrong: Vec<String> = cases
        .iter()
        .filter(|(text, expected)| formatted(text) != *expected)
        .map(|(text, expected)| {
            format!("{text:?}\n want {expected:?}\n  got {:?}", formatted(text))
        })
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    for (text, _) in &cases {
        assert_eq!(formatted(&formatted(text)), formatted(text), "not idempotent: {text:?}");
    }
}

#[test]
fn syntax_errors_have_a_span() {
    assert_eq!(format("a = \n", SOURCE).unwrap_err().span.unwrap().start, 4);
    let alone = format("a = 1\n\r  \n", SOURCE).unwrap_err();
    assert_eq!((alone.summary, alone.span.unwrap().start), ("Invalid character", 6));
    let open = format("k = (<<E\nE)/**/\n", SOURCE).unwrap_err();
    assert_eq!(open.span.unwrap().start, 5);
}

/// Truncated or corrupted input is either rejected or formatted idempotently.
#[test]
fn corrupted_input_is_rejected_or_formatted_idempotently() {
    let cases: Vec<(String, String)> = serde_json::from_str(include_str!("cases.json")).unwrap();
    let mut rng = Rng(7);
    for (text, _) in &cases {
        for _ in 0..6 {
            let damaged = damage(text, &mut rng);
            if let Ok(once) = format(&damaged, SOURCE) {
                assert_eq!(formatted(&once), once, "not idempotent: {damaged:?}");
            }
        }
    }
}

#[test]
fn legacy_syntax_is_not_rewritten() {
    let text = "variable a {\n  type    = \"string\"\n  default = \"${1}\"\n}\n";
    assert_eq!(formatted(text), text);
}

/// A deterministic pseudorandom number generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963);
        ((self.0 >> 33) as usize) % bound.max(1)
    }
}

/// Corrupts a text: truncates it, deletes a range, or inserts a stray token.
fn damage(text: &str, rng: &mut Rng) -> String {
    let place = |rng: &mut Rng| text.floor_char_boundary(rng.below(text.len() + 1));
    let one = place(rng);
    let other = place(rng);
    let start = one.min(other);
    let end = one.max(other);
    let tokens =
        ["\n", " ", "{", "}", "\"", "${", "[", "]", "(", ")", "#", "/*", "=", "<<E\n", "~"];
    match rng.below(3) {
        0 => text[..start].to_owned(),
        1 => [&text[..start], &text[end..]].concat(),
        _ => [&text[..start], tokens[rng.below(tokens.len())], &text[start..]].concat(),
    }
}
