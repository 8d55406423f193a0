//! The variables of a unit, and their expansion in its command line (systemd.exec(5)).

use std::collections::BTreeMap;
use std::str::Chars;

use super::unit_file::words;

/// Variables by name. They may be secret, so this has no `Debug`.
#[derive(Default)]
pub struct Environment(BTreeMap<String, String>);

impl Environment {
    /// Adds the property `Environment`. Fails if it is ambiguous: old releases of systemd print
    /// values with spaces without quotes.
    pub fn assign(&mut self, property: &str) -> Option<()> {
        for word in words(property) {
            let (name, value) = word.split_once('=').filter(|(name, _)| is_name(name))?;
            self.0.insert(name.to_owned(), value.to_owned());
        }
        Some(())
    }

    /// Applies the property `UnsetEnvironment`, which lists names or whole assignments.
    pub fn unset(&mut self, property: &str) {
        for word in words(property) {
            self.0.retain(|name, value| word != *name && word != format!("{name}={value}"));
        }
    }

    /// Adds an `EnvironmentFile` (systemd: `src/basic/env-file.c`).
    pub fn load(&mut self, text: &str) {
        let mut rest = text.trim_start();
        while !rest.is_empty() {
            let (line, next_lines) = rest.split_once('\n').unwrap_or((rest, ""));
            match line.split_once('=') {
                Some((name, _)) if !line.starts_with(['#', ';']) => {
                    let mut characters = rest[name.len() + 1..].chars();
                    self.0.insert(name.trim_end().to_owned(), read_value(&mut characters));
                    rest = characters.as_str().trim_start();
                }
                _ => rest = next_lines.trim_start(),
            }
        }
    }

    /// Expands a command line. The word `$NAME` becomes any number of arguments, and `${NAME}` a
    /// part of one. Returns `None` if the result is unknown.
    pub fn expand(&self, arguments: &[&str]) -> Option<Vec<String>> {
        let mut expanded = Vec::new();
        for argument in arguments {
            match argument.strip_prefix('$') {
                Some(name) if is_name(name) => {
                    expanded.extend(words(self.value(name)?));
                }
                _ => expanded.push(self.substitute(argument)?),
            }
        }
        Some(expanded)
    }

    /// An unset variable is empty, unless systemd itself may set it.
    fn value(&self, name: &str) -> Option<&str> {
        match self.0.get(name) {
            Some(value) => Some(value),
            None if name.ends_with("_DIRECTORY") || matches!(name, "HOME" | "USER" | "LOGNAME") => {
                None
            }
            None => Some(""),
        }
    }

    fn substitute(&self, mut rest: &str) -> Option<String> {
        let mut result = String::new();
        while let Some((before, after)) = rest.split_once('$') {
            result.push_str(before);
            if let Some(reference) = after.strip_prefix('{') {
                let (name, after) = reference.split_once('}')?;
                result.push_str(self.value(name)?);
                rest = after;
            } else {
                result.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
            }
        }
        Some(result + rest)
    }
}

/// Returns the variables in an `EnvironmentFile`, as systemd reads them.
pub fn parse_environment_file(text: &str) -> BTreeMap<String, String> {
    let mut environment = Environment::default();
    environment.load(text);
    environment.0
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Reads a value up to the end of its line. Quotes are special only before the first unquoted text.
fn read_value(characters: &mut Chars<'_>) -> String {
    let mut quoted = String::new();
    let mut unquoted = String::new();
    while let Some(character) = characters.next() {
        match character {
            '\n' | '\r' => break,
            '\\' => unquoted.extend(characters.next().filter(|escaped| *escaped != '\n')),
            _ if !unquoted.is_empty() => unquoted.push(character),
            '\'' => quoted.extend(characters.take_while(|next| *next != '\'')),
            '"' => read_double_quoted(characters, &mut quoted),
            ' ' | '\t' => {}
            _ => unquoted.push(character),
        }
    }
    quoted + unquoted.trim_end()
}

fn read_double_quoted(characters: &mut Chars<'_>, value: &mut String) {
    while let Some(character) = characters.next() {
        match character {
            '"' => return,
            '\\' => match characters.next() {
                Some('\n') | None => {}
                Some(escaped @ ('"' | '\\' | '`' | '$')) => value.push(escaped),
                Some(other) => value.extend(['\\', other]),
            },
            _ => value.push(character),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_lines_are_expanded_as_by_systemd() {
        for (file, word, expected) in [
            ("", "$A", Some("from|unit")),
            ("", "x${A}y", Some("xfrom unity")),
            ("", "x$A$${A}", Some("x$A${A}")),
            ("", "$UNSET", Some("")),
            ("", "${STATE_DIRECTORY}/x", None),
            ("A=1\n  A = 2 \r\n", "${A}", Some("2")),
            ("# A=it's\n; A=2\nexport A=3\nnoise", "$A", Some("from|unit")),
            ("A=a \\\n b\\\nc", "$A", Some("a|bc")),
            ("A=\"a\n b \\\"c d\\\"\"", "$A", Some("a|b|c d")),
            ("A=--a='b c' #d", "$A", Some("--a=b c|#d")),
            ("B='\nA=inside\n'", "$A", Some("from|unit")),
            ("B=1\nA=${B}", "$A", Some("${B}")),
            ("A=\"é", "$A", Some("é")),
        ] {
            let mut environment = Environment::default();
            environment.assign("\"A=from unit\" UNSET=1").unwrap();
            environment.load(file);
            environment.unset("UNSET A=other");
            let expanded = environment.expand(&[word]).map(|words| words.join("|"));
            assert_eq!(expanded.as_deref(), expected, "{word} with {file}");
        }
        assert_eq!(Environment::default().assign("A=--a=1 --b=2"), None);
    }
}
