//! Completion in a real bash.

use std::process::Command;

/// Returns what bash would offer at the end of a line; its words are split at "=" as bash does.
fn offered(dir: &std::path::Path, words: &[&str]) -> String {
    let bin = env!("CARGO_BIN_EXE_quorate");
    let quoted: Vec<_> =
        words.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
    let script = format!(
        "source <({bin} completion bash); COMP_WORDS=({bin} {}); COMP_CWORD={}; _quorate; \
         printf '%s\\n' \"${{COMPREPLY[@]}}\"",
        quoted.join(" "),
        words.len(),
    );
    let done = Command::new("bash").args(["-c", &script]).current_dir(dir).output().unwrap();
    String::from_utf8(done.stdout).unwrap()
}

#[test]
fn bash_completes_commands_and_flags() {
    let dir = tempfile::tempdir().unwrap();
    for (words, expected) in [
        (&["val"][..], "validate\n"),
        (&["plan", "-det"], "-detailed-exitcode\n"),
        (&["plan", "-lock", "=", "f"], "false\n"),
    ] {
        assert_eq!(offered(dir.path(), words), expected, "{words:?}");
    }
}
