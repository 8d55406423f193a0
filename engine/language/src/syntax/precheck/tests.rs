use super::{EntryPoint, check};
use crate::source::SourceId;
use crate::syntax::{parse_body, parse_expression};

const SOURCE: SourceId = SourceId(0);

/// Each case has the summary, and the text from the caret on.
#[test]
fn errors_have_expected_summary_and_span() {
    for (text, summary, rest) in [
        ("a =\nb = 1\n", "Invalid expression", "\nb = 1\n"),
        ("x {\n  é = # none\n}\n", "Invalid expression", "# none\n}\n"),
        ("a = {\n  b =\n}\n", "Invalid expression", "\n}\n"),
        ("a = 1 +\n", "Invalid expression", "\n"),
        ("a =", "Invalid expression", ""),
        ("a 1\n", "Argument or block definition required", "1\n"),
        ("x {\n  a: 1\n}\n", "Argument or block definition required", ": 1\n}\n"),
        ("a\n", "Invalid syntax", "\n"),
        ("x {}}\n", "Unexpected bracket", "}\n"),
        ("}\n", "Unexpected bracket", "}\n"),
        ("\"a\" = 1\n", "Argument or block definition required", "\"a\" = 1\n"),
        ("x { a = 1, b = 2 }\n", "Invalid syntax", ", b = 2 }\n"),
        ("x { a = 1\n}\n", "Invalid syntax", "\n}\n"),
        ("x {y \"z\" {}}\n", "Invalid syntax", "\"z\" {}}\n"),
        ("x y = 1\n", "Invalid syntax", "= 1\n"),
        ("x y\n", "Invalid syntax", "\n"),
        ("x {\n", "Unclosed delimiter", "{\n"),
        ("a = 1 b = 2\n", "Missing separator", "b = 2\n"),
        ("a = 1, b = 2\n", "Invalid syntax", ", b = 2\n"),
        ("a = 1\na = 2\n", "Duplicate argument", "a = 2\n"),
        ("a = { b = 1, b = 2 }\n", "Duplicate key", "b = 2 }\n"),
        ("a = {\n \"é\" = 1\n \"é\" = 2\n}\n", "Duplicate key", "\"é\" = 2\n}\n"),
        ("x {} y {}\n", "Invalid syntax", "y {}\n"),
        ("a = 'x'\n", "Invalid character", "'x'\n"),
        ("a = “x”\n", "Invalid character", "“x”\n"),
        ("a = 1 & 2\n", "Invalid character", "& 2\n"),
        ("a = b.\n", "Invalid expression", "\n"),
        ("a = [b[1\n", "Unclosed delimiter", "[1\n"),
        ("a = b[*.c]\n", "Invalid syntax", ".c]\n"),
        ("a = f(1 2)\n", "Missing separator", "2)\n"),
        ("a = f(b... c)\n", "Missing separator", "c)\n"),
        ("a = f(1\n", "Unclosed delimiter", "(1\n"),
        ("a = f::(1)\n", "Invalid syntax", "(1)\n"),
        ("a = f::g\n", "Invalid syntax", "\n"),
        ("a = [1 2]\n", "Missing separator", "2]\n"),
        ("a = [1\n", "Unclosed delimiter", "[1\n"),
        ("a = { b }\n", "Invalid syntax", "}\n"),
        ("a = { b c }\n", "Missing equals sign", "c }\n"),
        ("a = { b = 1, c \"d\" }\n", "Missing equals sign", "\"d\" }\n"),
        ("a = {\n b = { e = 1 }\n c \"d\"\n}\n", "Missing equals sign", "\"d\"\n}\n"),
        ("a = { b\n}\n", "Invalid syntax", "\n}\n"),
        ("a = { b = 1 c = 2 }\n", "Missing separator", "c = 2 }\n"),
        ("a = [for b, in c : d]\n", "Missing separator", "c : d]\n"),
        ("a = [for b in c d]\n", "Missing separator", "d]\n"),
        ("a = {for b in c : d}\n", "Invalid syntax", "}\n"),
        ("a = [for b in c : d => e]\n", "Invalid syntax", "=> e]\n"),
        ("a = [for b in c : d...]\n", "Invalid syntax", "...]\n"),
        ("a = b ? c\n", "Invalid syntax", "\n"),
        ("a = 1.2.3\n", "Invalid number literal", "1.2.3\n"),
        ("a = \"\\q\"\n", "Invalid escape sequence", "\\q\"\n"),
        ("a = \"\\u12\"\n", "Invalid escape sequence", "\\u12\"\n"),
        ("a = \"${b c}\"\n", "Missing separator", "c}\"\n"),
        ("a = \"%{ fi b }\"\n", "Invalid template directive", "fi b }\"\n"),
        ("a = \"%{ if b c }\"\n", "Missing separator", "c }\"\n"),
        ("a = \"%{ endif }\"\n", "Invalid template directive", "endif }\"\n"),
        ("a = \"%{ if b }%{ endfor }\"\n", "Invalid template directive", "endfor }\"\n"),
        ("a = \"%{ for b of c }\"\n", "Missing separator", "of c }\"\n"),
        ("x \"a${b}\" {\n}\n", "Invalid syntax", "\"a${b}\" {\n}\n"),
        ("x \"a", "Unclosed delimiter", "\"a"),
        ("a = \"b\n", "Unclosed delimiter", "\"b\n"),
        ("a = <<E\nb\n", "Unclosed delimiter", "<<E\nb\n"),
        ("a = 1 /* b\n", "Unterminated comment", "/* b\n"),
        ("a = [,]\n", "Invalid expression", ",]\n"),
        ("a = [1]\n+ 1\n", "Argument or block definition required", "+ 1\n"),
        ("a = b.\nc\n", "Invalid expression", "\nc\n"),
        ("a = [for b inc : b]\n", "Missing separator", "inc : b]\n"),
        ("a = [for b in c : b ifd]\n", "Missing separator", "ifd]\n"),
        ("a = \"%{ifb}%{endif}\"\n", "Invalid template directive", "ifb}%{endif}\"\n"),
        ("a = \"%{ if b }\"\n", "Unexpected end of template", "if b }\"\n"),
    ] {
        let error = parse_body(text, SOURCE).expect_err(text);
        let start = error.span.unwrap().start as usize;
        assert_eq!((error.summary, &text[start..]), (summary, rest), "{text}");
    }
}

#[test]
fn valid_syntax_is_accepted() {
    for text in [
        "",
        "a = 1",
        "a = b ? c : d ? e : -f.0.g[*].h[1 + 2].*.i\n",
        "a = [for k, v in b : c if d]\nb = { for v in a :\n v => v...\n if c }\n",
        "a = f(\n1\n,\n2...\n)\nb = core::f()\n",
        "a = {\n\n b = 1, \"c\" : 2\n (d) = <<E\nx ${e} %{ if f }g%{ else }h%{ endif }\nE\n\n}\n",
        "x y \"z\" { a = 1 }\nx {}\nx {\n}\n",
        "a = \"\\u00e9 \\\" $${ %%{ ${~ b ~} %{ for c in d ~}%{~ endfor }\"\n",
        "a = b[\n1\n] # c\nd = (\n1\n) /* e\n */\n",
    ] {
        assert_eq!(parse_body(text, SOURCE).err(), None, "{text}");
    }
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    for (open, close) in
        [("(", ")"), ("[", "]"), ("{a=", "}"), ("\"${", "}\""), ("!", ""), ("a ? b : ", "")]
    {
        let text = format!("{}1{}", open.repeat(200_000), close.repeat(200_000));
        assert!(parse_expression(&text, SOURCE).is_err(), "{open}");
    }
    assert!(parse_body(&("x {\n".repeat(200_000) + &"}\n".repeat(200_000)), SOURCE).is_err());
}

/// hcl-edit would parse each of these twice for every enclosing `1 + 1 + (`.
#[test]
fn errors_that_cause_backtracking_do_not_reach_hcl_edit() {
    for text in
        ["(", "1 +", "<", "a ! b", "{for!a}", "1e999", "\"%{ if a }\"", "a.99999999999999999999"]
    {
        assert!(check(text, EntryPoint::Expression).is_err(), "{text}");
    }
}
