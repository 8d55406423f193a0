//! Parses unit files and drop-ins (systemd.syntax(7)).

/// The executable of a command line.
#[derive(Debug, PartialEq)]
pub struct Program {
    pub path: String,
    pub may_fail: bool,
}

/// Returns every value that a section assigns to a key, in order.
pub fn values(text: &str, section: &str, key: &str) -> Vec<String> {
    // A comment does not end a line that is continued.
    let lines: Vec<&str> =
        text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])).collect();
    let mut values = Vec::new();
    let mut is_in_section = false;
    for line in lines.join("\n").replace("\\\n", " ").lines() {
        if let Some(header) = line.strip_prefix('[') {
            is_in_section = header.strip_suffix(']') == Some(section);
        }
        if is_in_section
            && let Some((name, value)) = line.split_once('=')
            && name.trim() == key
        {
            values.push(value.trim().to_owned());
        }
    }
    values
}

/// Returns the executable in the value of a key such as `ExecStart`, unless it has a specifier.
pub fn program(command: &str) -> Option<Program> {
    let word = words(command).into_iter().next()?;
    let path = word.trim_start_matches(['-', '@', ':', '+', '!']);
    if path.contains('%') {
        return None;
    }
    Some(Program { path: path.to_owned(), may_fail: word.strip_suffix(path)?.contains('-') })
}

/// Splits text at whitespace, and removes quotes and backslashes. Unlike in a shell, `#` starts no
/// comment, and a quote need not be closed.
pub fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        if quote.is_none() && character.is_ascii_whitespace() {
            words.extend(word.take());
            continue;
        }
        let word = word.get_or_insert_default();
        match character {
            '\\' => match characters.next() {
                Some('n') => word.push('\n'),
                Some('t') => word.push('\t'),
                escaped => word.extend(escaped),
            },
            '"' | '\'' if quote.is_none() => quote = Some(character),
            _ if quote == Some(character) => quote = None,
            _ => word.push(character),
        }
    }
    words.extend(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_found_in_every_spelling() {
        for (lines, expected) in [
            ("ExecStart=/a -b", Some(("/a", false))),
            ("  ExecStart = +-/a\r", Some(("/a", true))),
            ("ExecStart=\\\n# note\n  \"/a b-c\" d", Some(("/a b-c", false))),
            ("ExecStart=/a\nExecStart=", None),
            ("ExecStart=%h/a", None),
            ("; ExecStart=/a", None),
            ("Environment=A=b \\\nExecStart=/a", None),
            ("[X-Notes]\nExecStart=/a", None),
        ] {
            let last = values(&format!("[Service]\n{lines}\n"), "Service", "ExecStart").pop();
            let expected = expected.map(|(path, may_fail)| Program { path: path.into(), may_fail });
            assert_eq!(last.as_deref().and_then(program), expected, "{lines}");
        }
    }
}
