//! Shell quoting. All quoting in the repository goes through this module.

/// Quotes an argument for a POSIX shell.
///
/// Words of safe characters are unchanged. Everything else is single-quoted, where only the quote
/// itself is special.
pub fn quote(argument: &str) -> String {
    let harmless = |c: char| c.is_ascii_alphanumeric() || "_./:=@%+,-".contains(c);
    if !argument.is_empty() && argument.chars().all(harmless) {
        return argument.to_owned();
    }
    format!("'{}'", argument.replace('\'', r"'\''"))
}

/// Quotes the arguments and joins them with spaces.
pub fn join<S: AsRef<str>>(arguments: impl IntoIterator<Item = S>) -> String {
    let words: Vec<_> = arguments.into_iter().map(|argument| quote(argument.as_ref())).collect();
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn golden() {
        let table = [
            ("/etc/kubernetes/pki", "/etc/kubernetes/pki"),
            ("--name=infra0", "--name=infra0"),
            ("", "''"),
            ("a b", "'a b'"),
            ("$HOME `id` $(id)", "'$HOME `id` $(id)'"),
            ("it's", r"'it'\''s'"),
            ("'", r"''\'''"),
            ("two\nlines", "'two\nlines'"),
            ("~", "'~'"),
            ("*?[x]", "'*?[x]'"),
            ("Größe", "'Größe'"),
            ("back\\slash \"quoted\" !", "'back\\slash \"quoted\" !'"),
        ];
        for (argument, quoted) in table {
            assert_eq!(quote(argument), quoted);
        }
        assert_eq!(join(["sh", "-c", "echo \"$1\""]), "sh -c 'echo \"$1\"'");
    }

    /// Checks the quoting against a real shell.
    #[test]
    fn a_shell_reads_back_every_argument() {
        let nasty = ["", "'", "''", "\\", "$x", "a\nb", "\t", "`id`", "-n", "é*?", "#", "x'y'z\""];
        let script = format!("for a in {}; do printf '%s\\0' \"$a\"; done", join(nasty));
        let output = Command::new("/bin/sh").args(["-c", &script]).output().unwrap();
        let read: Vec<_> = output.stdout.split(|byte| *byte == 0).collect();
        assert_eq!(read[..nasty.len()], nasty.map(str::as_bytes));
    }
}
