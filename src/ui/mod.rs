//! Standard input, output and error, and interactive prompts.

pub mod terminal;

use std::io::{self, BufRead, BufReader, BufWriter, IsTerminal, Write};
use std::sync::Arc;

use anstream::stream::RawStream;
use anstream::{AutoStream, ColorChoice};
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_engine::source::Sources;
use terminal::Terminal;

use crate::review::{Detail, Field};
use crate::view::json::stream::Stream;
use crate::view::page::Tone;
use crate::view::summary::write_fields;
use crate::view::{Page, ViewOptions, diagnostic};
use crate::wording::invocation::Invocation;
use crate::wording::text::clean;

/// The line width when not writing to a terminal, so that logs look the same everywhere.
const PLAIN_WIDTH: usize = 80;

/// The minimum line width. A narrower terminal wraps lines itself.
const NARROWEST: usize = 40;

/// The input and output of a command.
pub struct Ui {
    /// Standard output.
    pub out: Box<dyn Write + Send>,
    /// The rendering options for standard output.
    pub view: ViewOptions,
    /// True if standard output is a terminal that can update progress in place.
    pub is_live: bool,
    /// How Quorate was called, which completes the commands in advice.
    pub invocation: Invocation,
    /// The output that follows the next diagnostics.
    last: Vec<u8>,
    err: Box<dyn Write + Send>,
    err_view: ViewOptions,
    input: Option<Box<dyn BufRead + Send>>,
    live: fn() -> Box<dyn Write + Send>,
    /// If set, diagnostics are written to this JSON stream instead of standard error.
    pub stream: Option<Arc<Stream>>,
}

impl Ui {
    /// Uses the standard streams. Prompts are disabled unless standard input is a terminal.
    pub fn of_process(no_color: bool, invocation: Invocation) -> Ui {
        let input = || Box::new(BufReader::new(io::stdin())) as Box<dyn BufRead + Send>;
        Ui {
            out: guarded(BufWriter::new(io::stdout()), &io::stdout()),
            view: view_options(&io::stdout(), no_color),
            err: guarded(BufWriter::new(io::stderr()), &io::stderr()),
            err_view: view_options(&io::stderr(), no_color),
            input: io::stdin().is_terminal().then(input),
            live: || guarded(io::stdout(), &io::stdout()),
            is_live: io::stdout().is_terminal() && can_move_cursor(),
            invocation,
            stream: None,
            last: Vec::new(),
        }
    }

    /// Returns a second handle to standard output for lines that must appear immediately.
    pub fn live(&self) -> Box<dyn Write + Send> {
        (self.live)()
    }

    /// Returns a page that writes to standard output.
    pub fn page(&mut self) -> Page<'_> {
        Page::new(&mut self.out, self.view).of_run(&self.invocation)
    }

    /// Returns a page that reaches standard output after the next diagnostics, so that they cannot
    /// push it off the screen.
    pub fn last_page(&mut self) -> Page<'_> {
        Page::new(&mut self.last, self.view).of_run(&self.invocation)
    }

    /// Writes a summary to the last page, and shortens the warnings above it.
    pub fn summarize(&mut self, fields: &[Field]) -> io::Result<()> {
        self.err_view.has_short_warnings = !fields.is_empty() && self.view.detail == Detail::Brief;
        write_fields(&mut self.last_page(), fields)
    }

    /// Prints the last page.
    pub fn flush_last_page(&mut self) -> io::Result<()> {
        self.out.write_all(&std::mem::take(&mut self.last))?;
        self.out.flush()
    }

    /// Writes a line to standard output. Control characters other than line breaks are escaped,
    /// because the text may come from a host or the state.
    pub fn line(&mut self, text: impl std::fmt::Display) -> io::Result<()> {
        text.to_string().split('\n').try_for_each(|line| writeln!(self.out, "{}", clean(line)))
    }

    /// Prints diagnostics. Write errors are ignored because they cannot be reported anywhere.
    pub fn report(&mut self, diagnostics: &Diagnostics, sources: &Sources) {
        let diagnostics = &self.invocation.complete(diagnostics);
        let _ = self.out.flush();
        if let Some(stream) = &self.stream {
            for message in diagnostic::ordered(diagnostics) {
                stream.diagnostic(message, sources);
            }
            return;
        }
        self.err_view.has_short_warnings &= !diagnostics.has_errors();
        if self.err_view.has_short_warnings && !diagnostics.is_empty() {
            let _ = writeln!(self.err);
        }
        let _ = diagnostic::render(diagnostics, sources, self.err_view, &mut self.err);
        let _ = self.err.flush();
    }

    /// Prompts for approval. Returns true only if the answer is "yes".
    ///
    /// # Errors
    /// Fails if prompting is not possible.
    pub fn approve(&mut self, question: &Question, may_ask: bool) -> Result<bool, Box<Diagnostic>> {
        self.confirm(question, "yes", may_ask)
    }

    /// Prompts for confirmation. Returns true only if the answer is `word`.
    ///
    /// # Errors
    /// Fails if prompting is not possible.
    pub fn confirm(
        &mut self,
        question: &Question,
        word: &str,
        may_ask: bool,
    ) -> Result<bool, Box<Diagnostic>> {
        if self.input.is_none() || !may_ask {
            return Err(Box::new(cannot_prompt(question, word, may_ask)));
        }
        let unreadable = |error: io::Error| {
            let detail = format!("Reading the answer failed: {error}.");
            Box::new(Diagnostic::external("Cannot read the answer", detail))
        };
        self.ask(question, word).map_err(unreadable)
    }

    fn ask(&mut self, question: &Question, word: &str) -> io::Result<bool> {
        let mut page = self.page();
        page.line_after_gap(page.paint(Tone::Bold, question.title))?;
        for line in question.explanation.lines() {
            page.line(format!("  {line}"))?;
        }
        if word != "yes" {
            page.line(format!("  Type `{word}` to confirm."))?;
        }
        page.gap()?;
        let prompt = page.paint(Tone::Bold, "Enter a value:");
        write!(self.out, "  {prompt} ")?;
        self.out.flush()?;
        let mut answer = String::new();
        if let Some(input) = &mut self.input {
            input.read_line(&mut answer)?;
        }
        Ok(answer.trim() == word)
    }
}

/// Enables color on terminals, unless the user has disabled it.
fn view_options<S: RawStream>(stream: &S, no_color: bool) -> ViewOptions {
    let color = !no_color && AutoStream::choice(stream) != ColorChoice::Never;
    let size = if stream.is_terminal() { terminal_size::terminal_size() } else { None };
    let width = match size {
        Some((terminal_size::Width(columns), _)) => usize::from(columns).max(NARROWEST),
        None => PLAIN_WIDTH,
    };
    ViewOptions::new(color, width)
}

/// Returns true if the terminal can update lines in place, which a dumb terminal cannot.
fn can_move_cursor() -> bool {
    std::env::var_os("TERM").is_some_and(|term| !term.is_empty() && term != "dumb")
}

/// Wraps the output in a control character filter if it is a terminal.
fn guarded(out: impl Write + Send + 'static, stream: &impl IsTerminal) -> Box<dyn Write + Send> {
    if stream.is_terminal() { Box::new(Terminal(out)) } else { Box::new(out) }
}

/// A confirmation prompt.
#[derive(Debug)]
pub struct Question {
    /// The text of the question.
    pub title: &'static str,
    /// The consequences of approving, on one or more lines.
    pub explanation: &'static str,
    /// The help text for non-interactive runs, which names the option that skips the prompt.
    pub unattended: &'static str,
}

/// The prompt for `apply`, `defrag`, `restart` and `reboot`.
pub const APPLY: Question = Question {
    title: "Do you want to perform these actions?",
    explanation: "Only 'yes' will be accepted to approve.",
    unattended: "Review the plan and run the command again with -auto-approve, or in a terminal.",
};

/// The prompt for `destroy`.
pub const DESTROY: Question = Question {
    title: "Do you really want to destroy all objects?",
    explanation: "Quorate will destroy everything that it manages, as shown above.\n\
                  There is no undo. Only 'yes' will be accepted to confirm.",
    unattended: "Review the plan and run the command again with -auto-approve, or in a terminal.",
};

/// The prompt for `restore`.
pub const RESTORE: Question = Question {
    title: "Do you want to replace the data of this etcd cluster?",
    explanation: "All members will be stopped. One starts with this data, and the others join it.",
    unattended: "Review the plan and run the command again with -confirm=NAME, or in a terminal.",
};

/// The prompt before `restore` inspects the data of the surviving members.
pub const READ_COPIES: Question = Question {
    title: "Do you want to copy and inspect this data?",
    explanation: "Nothing is replaced until you have seen the result and confirmed again.",
    unattended: RESTORE.unattended,
};

/// The prompt before `restore` rejoins members to the restored cluster.
pub const JOIN: Question = Question {
    title: "Do you want these members to rejoin without their data?",
    explanation: "They will be stopped and will receive the restored cluster's data.\n\
                  Their data directories are renamed, not deleted.",
    unattended: RESTORE.unattended,
};

/// The prompt before an unfinished `restore` is closed without changing any member.
pub const KEEP_CLUSTER: Question = Question {
    title: "Do you want to keep the cluster as it is?",
    explanation: "The members keep their current data.",
    unattended: RESTORE.unattended,
};

/// The prompt for `force-unlock`.
pub const UNLOCK: Question = Question {
    title: "Do you really want to release the lock?",
    explanation: "If the lock holder is still running, two runs could change the same hosts.\n\
                  Only 'yes' will be accepted to confirm.",
    unattended: "Make sure that the lock holder is no longer running, then run the command again \
                 with -force, or in a terminal.",
};

/// The prompt for a `state reseal` that would lock the user out.
pub const RESEAL: Question = Question {
    title: "Do you want to re-encrypt the state and lose access to its secrets?",
    explanation: "None of your identities is among the recipients.\n\
                  Only 'yes' will be accepted to confirm.",
    unattended: "None of your identities is among the recipients. Add your own recipient \
                 to the \"seal\" block, or run the command again with -auto-approve.",
};

/// The prompt for `init -migrate-state`.
pub const MIGRATE: Question = Question {
    title: "Do you want to copy the state to the new backend?",
    explanation: "The old copy is kept, but will no longer be used.\n\
                  Only 'yes' will be accepted to confirm.",
    unattended: "Run the command again with -force-copy, or in a terminal.",
};

fn cannot_prompt(question: &Question, word: &str, may_ask: bool) -> Diagnostic {
    let why = if may_ask { "without a terminal" } else { "with -input=false" };
    let detail = format!(
        "This command requires approval, but Quorate cannot prompt {why}. Nothing was changed."
    );
    Diagnostic::error("Approval required", detail)
        .help(question.unattended.replace("NAME", &crate::wording::text::shell_word(word)))
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Ui {
        /// Creates a colorless UI for tests.
        pub fn new(
            out: impl Write + Send + 'static,
            err: impl Write + Send + 'static,
            input: Option<Box<dyn BufRead + Send>>,
        ) -> Ui {
            let view = ViewOptions::new(false, 80);
            Ui {
                out: Box::new(out),
                view,
                err: Box::new(err),
                err_view: view,
                input,
                live: || Box::new(io::sink()),
                is_live: false,
                invocation: Invocation::default(),
                stream: None,
                last: Vec::new(),
            }
        }
    }

    fn answer(text: &str) -> bool {
        let input: Box<dyn BufRead + Send> = Box::new(io::Cursor::new(text.to_owned()));
        Ui::new(io::sink(), io::sink(), Some(input)).approve(&APPLY, true).unwrap()
    }

    #[test]
    fn only_the_answer_yes_approves() {
        for (text, approved) in
            [("yes\n", true), (" yes \n", true), ("y\n", false), ("Yes\n", false), ("", false)]
        {
            assert_eq!(answer(text), approved, "{text:?}");
        }
    }

    #[test]
    fn approval_fails_without_a_terminal() {
        let mut ui = Ui::new(io::sink(), io::sink(), None);
        let refused = ui.approve(&APPLY, true).unwrap_err();
        assert!(!refused.detail.contains("-input"), "not every command has that flag");
        assert!(refused.help.unwrap().plain().contains("-auto-approve"));
        let input: Box<dyn BufRead + Send> = Box::new(io::Cursor::new("yes\n"));
        let refused = Ui::new(io::sink(), io::sink(), Some(input)).approve(&APPLY, false);
        assert!(refused.unwrap_err().detail.contains("with -input=false"));
    }
}
