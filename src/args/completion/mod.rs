//! Shell completion of commands and flags.

use std::ffi::{OsStr, OsString};

use clap::ValueEnum;
use clap_complete::engine::{CompletionCandidate, complete};

use super::normalize::{Flags, normalize};

/// The hidden first argument with which the completion scripts call `quorate`.
pub const COMPLETE_COMMAND: &str = "__complete";

/// A supported shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Shell {
    /// GNU Bash, 4 or newer.
    Bash,
    /// The Z shell.
    Zsh,
    /// fish.
    Fish,
}

impl Shell {
    /// Returns the completion script for this shell.
    pub fn script(self) -> &'static str {
        match self {
            Shell::Bash => include_str!("bash.sh"),
            Shell::Zsh => include_str!("zsh.sh"),
            Shell::Fish => include_str!("fish.fish"),
        }
    }
}

/// Returns the completions of the word at `index`. Word 0 is the executable.
pub fn candidates(mut command: clap::Command, words: Vec<OsString>, index: usize) -> Vec<String> {
    let single = words.get(index).is_some_and(|word| has_single_dash(word));
    // Offer flags only after a dash. Otherwise the shell would not fall back to file names.
    let is_flag = words.get(index).is_some_and(|word| word.as_encoded_bytes().starts_with(b"-"));
    let words = normalize(words, &Flags::of(&command));
    // Ignore errors: the line is incomplete.
    let found = complete(&mut command, words, index, None).unwrap_or_default();
    let text = |candidate: CompletionCandidate| {
        let text = candidate.get_value().to_string_lossy().into_owned();
        // Keep the single dash if the user typed only one.
        if single && text.starts_with("--") { text[1..].to_owned() } else { text }
    };
    let shown = found.into_iter().filter(|candidate| !candidate.is_hide_set()).map(text);
    shown.filter(|text| is_flag || !text.starts_with('-')).collect()
}

fn has_single_dash(word: &OsStr) -> bool {
    word.to_str().is_some_and(|text| text.starts_with('-') && !text.starts_with("--"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn offered(line: &str) -> Vec<String> {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let index = words.len() - 1;
        candidates(crate::commands::Args::command(), words, index)
    }

    #[test]
    fn commands_and_flags_are_offered() {
        for (line, expected) in [
            ("quorate val", vec!["validate"]),
            ("quorate plan -detailed", vec!["-detailed-exitcode"]),
            ("quorate plan --detailed", vec!["--detailed-exitcode"]),
            // Here the shell offers files.
            ("quorate show ", vec![]),
            ("quorate plan -out=", vec![]),
            ("quorate state push ", vec![]),
        ] {
            assert_eq!(offered(line), expected, "{line}");
        }
        assert!(offered("quorate ").contains(&"apply".to_owned()));
    }
}
