//! Console input: a line editor on a terminal, or a pipe or file.

use std::io::{self, BufRead as _, BufReader, IsTerminal as _, StdinLock, Write as _};

use quorate_engine::diag::Diagnostic;
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;

use crate::process::context::{Context, Stop};

/// The source of the lines.
pub enum Lines {
    /// Interactive input, which continues after an error.
    Terminal(Box<LineEditor>),
    /// Piped input, which stops at the first error.
    Pipe(BufReader<StdinLock<'static>>),
}

/// The next input.
pub enum Input {
    /// A line.
    Line(String),
    /// Control-C, which discards the pending expression.
    Interrupted,
    /// End of input.
    End,
}

impl Lines {
    /// Opens standard input.
    pub fn open() -> Result<Lines, Stop> {
        if !io::stdin().is_terminal() {
            return Ok(Lines::Pipe(BufReader::new(io::stdin().lock())));
        }
        let editor = LineEditor::new().map_err(|error| failed(&error))?;
        Ok(Lines::Terminal(Box::new(editor)))
    }

    /// Reads the next line. `is_open` is true if it continues an incomplete expression.
    pub fn next(&mut self, context: &mut Context, is_open: bool) -> Result<Input, Stop> {
        match self {
            Lines::Terminal(editor) => {
                context.ui.out.flush()?;
                match editor.next(is_open) {
                    Ok(line) => Ok(Input::Line(line)),
                    Err(ReadlineError::Interrupted) if !editor.is_interrupted => {
                        editor.is_interrupted = true;
                        Ok(Input::Interrupted)
                    }
                    // A second consecutive Control-C exits.
                    Err(ReadlineError::Interrupted | ReadlineError::Eof) => Ok(Input::End),
                    Err(error) => Err(failed(&error)),
                }
            }
            Lines::Pipe(input) => {
                // The process that feeds the pipe may wait for a result before sending more.
                if !input.buffer().contains(&b'\n') {
                    context.ui.out.flush()?;
                }
                let mut line = String::new();
                match input.read_line(&mut line) {
                    Ok(0) => Ok(Input::End),
                    Ok(_) => Ok(Input::Line(line.strip_suffix('\n').unwrap_or(&line).to_owned())),
                    Err(error) => Err(failed(&error)),
                }
            }
        }
    }

    /// Adds an expression to the history.
    pub fn remember(&mut self, text: &str) {
        if let Lines::Terminal(editor) = self {
            // This only updates memory and cannot fail.
            let _ = editor.editor.add_history_entry(text);
        }
    }
}

fn failed(error: &dyn std::error::Error) -> Stop {
    let detail = format!("Reading expressions failed: {error}.");
    Diagnostic::error("Cannot read input", detail).into()
}

/// The line editor and its history.
pub struct LineEditor {
    editor: DefaultEditor,
    /// True after Control-C.
    is_interrupted: bool,
}

impl LineEditor {
    fn new() -> Result<LineEditor, ReadlineError> {
        Ok(LineEditor { editor: DefaultEditor::new()?, is_interrupted: false })
    }

    fn next(&mut self, is_open: bool) -> Result<String, ReadlineError> {
        let line = self.editor.readline(if is_open { ": " } else { "> " })?;
        self.is_interrupted = false;
        Ok(line)
    }
}
