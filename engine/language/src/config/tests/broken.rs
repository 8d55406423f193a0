//! Checks that loading malformed files produces diagnostics and never panics.

use super::load_errors;

const SAMPLE: &str = r#"quorate {
  required_version = ">= 0"
  backend "http" { 
    url = "https://x" 
  }
}
variable "a" {
  type    = object({ x = optional(list(number), [1]) })
  default = { x = [1, 2] }
  validation {
    condition     = var.a.x[0] > 0
    error_message = "No: ${var.a.x[0]}."
  }
}
resource "t" "b" {
  for_each = { for k, v in var.a : k => v if v != null }
  text     = <<-E
    %{ for x in each.value ~}
    ${x}
    %{ endfor ~}
  E
  depends_on = [data.h.x]
  lifecycle {
    ignore_changes = [text, sub]
  }
}
data "h" "x" {}
import {
  to = t.b["x"]
  id = "1"
}
"#;

#[test]
fn sample_is_valid() {
    assert_eq!(load_errors(SAMPLE), "");
}

#[test]
fn truncated_files_do_not_panic() {
    for end in (0..SAMPLE.len()).step_by(7).filter(|end| SAMPLE.is_char_boundary(*end)) {
        load_errors(&SAMPLE[..end]);
    }
}

#[test]
fn mutated_files_do_not_panic() {
    let words = ["=", "{", "}", "[", "\"", "${", "\n", "each.key", "*", "count", "null", "é", "-1"];
    let mut seed = 1_u64;
    let mut next = |below: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) as usize % below
    };
    for _ in 0..400 {
        let mut text = SAMPLE.to_owned();
        for _ in 0..=next(2) {
            let start = text.floor_char_boundary(next(text.len()));
            let end = text.floor_char_boundary((start + next(6)).min(text.len()));
            text.replace_range(start..end.max(start), words[next(words.len())]);
        }
        load_errors(&text);
    }
}

#[test]
fn wrong_argument_types_do_not_panic() {
    let values =
        ["null", "1", "-1", "\"x\"", "[]", "{}", "var.a", "x", "a.b.c", "f()", "!true", "a[b]"];
    for value in values {
        for line in SAMPLE.lines().filter(|line| line.contains(" = ")) {
            let Some((name, _)) = line.split_once('=') else { continue };
            load_errors(&SAMPLE.replace(line, &format!("{name} = {value}")));
        }
    }
}
