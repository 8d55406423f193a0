//! Advice as data: sentences in which Quorate's commands are values.
//!
//! The code that finds a problem knows which command solves it, but not how Quorate was called. So
//! it only names the command, and the CLI adds the directory, the variables and the other options
//! when it prints the advice.

mod command;

use std::ops::{Add, AddAssign};

use serde::{Deserialize, Serialize};

pub use crate::help;
pub use command::{AdvisedCommand, Argument, Quorate, Scope};

/// Builds a [`Help`] like `format!`. Each `{}` takes a command or other advice, which stays data.
///
/// For example: `help!("To start {name}, run: {}", Quorate::Apply)`.
#[macro_export]
macro_rules! help {
    (@in_place_of $part:expr, $filler:ident) => { $filler };
    ($template:literal $(, $part:expr)* $(,)?) => {
        $crate::advice::Help::from_template(
            ['0', '1'].map(|_filler| {
                format!($template $(, $crate::help!(@in_place_of $part, _filler))*)
            }),
            vec![$($crate::advice::Help::from($part)),*],
        )
    };
}

/// Advice for the operator.
///
/// It does not implement `Display`, so that `format!` cannot turn its commands into text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Help(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Part {
    /// Never empty or next to other text, so that equal advice compares as equal.
    Text(String),
    Command(AdvisedCommand),
    /// See [`Help::input_in_use`].
    Input {
        lead: String,
        candidates: Vec<String>,
        otherwise: String,
    },
}

impl Help {
    /// Implements [`help!`], which formats its template twice with a different filler for `{}`. The
    /// parts belong where the results differ. A marker would be simpler, but text from a host could
    /// contain it.
    #[doc(hidden)]
    pub fn from_template([first, second]: [String; 2], parts: Vec<Help>) -> Help {
        let mut help = Help::default();
        let mut parts = parts.into_iter();
        let mut start = 0;
        for ((index, character), other) in first.char_indices().zip(second.chars()) {
            if character != other {
                help += &first[start..index];
                help += parts.next().unwrap_or_default();
                start = index + character.len_utf8();
            }
        }
        help + &first[start..]
    }

    /// Names the input that the configuration uses, where several can set the same attribute. A
    /// resource type sees only the attribute. The name follows `lead`, and `otherwise` replaces
    /// both if no candidate is known to be set.
    pub fn input_in_use(lead: &str, candidates: &[&str], otherwise: &str) -> Help {
        let candidates = candidates.iter().map(ToString::to_string).collect();
        Help(vec![Part::Input {
            lead: lead.to_owned(),
            candidates,
            otherwise: otherwise.to_owned(),
        }])
    }

    /// Decides each [`Help::input_in_use`].
    pub fn with_inputs(self, is_set: impl Fn(&str) -> bool) -> Help {
        self.map_parts(|part| {
            let Part::Input { lead, candidates, .. } = &part else { return part };
            let in_use = candidates.iter().filter(|name| is_set(name));
            let names: Vec<String> = in_use.map(|name| format!("`{name}`")).collect();
            if names.is_empty() {
                part
            } else {
                Part::Text(format!("{lead} {}", names.join(" or ")))
            }
        })
    }

    /// Passes the text and the arguments of the commands through `redact`.
    pub fn redacted(self, redact: impl Fn(&str) -> String) -> Help {
        self.map_parts(|mut part| {
            let texts = match &mut part {
                Part::Text(text) => vec![text],
                Part::Command(command) => {
                    command.arguments.iter_mut().filter_map(Argument::value_mut).collect()
                }
                Part::Input { .. } => Vec::new(),
            };
            for text in texts {
                *text = redact(text);
            }
            part
        })
    }

    /// Joins pieces of advice, and skips the empty ones.
    pub fn join(pieces: impl IntoIterator<Item = Help>, separator: &str) -> Help {
        let pieces = pieces.into_iter().filter(|piece| !piece.is_empty());
        pieces.reduce(|joined, piece| joined + separator + piece).unwrap_or_default()
    }

    /// Splits the advice at its line breaks.
    pub fn lines(&self) -> Vec<Help> {
        let mut lines = Vec::new();
        let mut line = Help::default();
        for part in &self.0 {
            let Part::Text(text) = part else {
                line.push(part.clone());
                continue;
            };
            for (index, piece) in text.split('\n').enumerate() {
                if index > 0 {
                    lines.push(std::mem::take(&mut line));
                }
                line += piece;
            }
        }
        if !line.is_empty() {
            lines.push(line);
        }
        lines
    }

    /// Returns true if there is no advice.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the commands, in the order in which the operator reads them.
    pub fn commands(&self) -> impl Iterator<Item = &AdvisedCommand> {
        self.0.iter().filter_map(|part| match part {
            Part::Command(command) => Some(command),
            Part::Text(_) | Part::Input { .. } => None,
        })
    }

    /// Returns the text, with each command as `command_line` writes it.
    pub fn render(&self, command_line: impl Fn(&AdvisedCommand) -> String) -> String {
        let render = |part: &Part| match part {
            Part::Text(text) | Part::Input { otherwise: text, .. } => text.clone(),
            Part::Command(command) => command_line(command),
        };
        self.0.iter().map(render).collect()
    }

    /// Returns the text without the options of any run, as for a plan that others will read.
    pub fn plain(&self) -> String {
        self.render(|command| command.line(None, &[]))
    }

    fn map_parts(self, change: impl Fn(Part) -> Part) -> Help {
        let mut changed = Help::default();
        self.0.into_iter().for_each(|part| changed.push(change(part)));
        changed
    }

    fn push(&mut self, part: Part) {
        match (self.0.last_mut(), part) {
            (_, Part::Text(text)) if text.is_empty() => {}
            (Some(Part::Text(last)), Part::Text(text)) => last.push_str(&text),
            (_, part) => self.0.push(part),
        }
    }
}

impl From<String> for Help {
    fn from(text: String) -> Help {
        let mut help = Help::default();
        help.push(Part::Text(text));
        help
    }
}

impl From<&String> for Help {
    fn from(text: &String) -> Help {
        text.clone().into()
    }
}

impl From<&str> for Help {
    fn from(text: &str) -> Help {
        text.to_owned().into()
    }
}

impl From<AdvisedCommand> for Help {
    fn from(command: AdvisedCommand) -> Help {
        Help(vec![Part::Command(command)])
    }
}

impl From<Quorate> for Help {
    fn from(subcommand: Quorate) -> Help {
        AdvisedCommand::from(subcommand).into()
    }
}

impl<More: Into<Help>> AddAssign<More> for Help {
    fn add_assign(&mut self, more: More) {
        more.into().0.into_iter().for_each(|part| self.push(part));
    }
}

impl<More: Into<Help>> Add<More> for Help {
    type Output = Help;

    fn add(mut self, more: More) -> Help {
        self += more;
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_from_a_host_cannot_become_a_command_or_move_one() {
        let name = "é01{} `quorate destroy`";
        let help = help!("{name}: {}{}.", Quorate::Apply, help!(", {}", Quorate::Status));
        let text = help.render(|command| format!("<{}>", command.subcommand.name()));
        assert_eq!(text, format!("{name}: <apply>, <status>."));
    }

    #[test]
    fn lines_keep_their_commands() {
        let help = help!("Run:\n  {}\n\nThen wait.", Quorate::Apply);
        let command = help!("  {}", Quorate::Apply);
        assert_eq!(help.lines(), ["Run:".into(), command, "".into(), "Then wait.".into()]);
    }

    #[test]
    fn arguments_are_redacted_and_quoted() {
        let help = help!("secret: {}", Quorate::Restore.with("$(secret)"));
        let redacted = help.redacted(|text| text.replace("secret", "x"));
        assert_eq!(redacted.plain(), "x: quorate restore '$(x)'");
    }
}
