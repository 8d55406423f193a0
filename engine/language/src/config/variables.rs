//! Collects the values of root module variables and applies their precedence. A variables file
//! contains either `name = value` lines or a single JSON object.

use std::collections::BTreeMap;
use std::fmt;

use super::decode::{Argument, Item, items};
use super::load::read_source;
use super::{Config, Module, Source, Variable, constant, files};
use crate::addr::ModulePath;
use crate::diag::{Diagnostic, Diagnostics, Reported};
use crate::source::{SourceId, Sources, Span};
use crate::syntax::{self, Expr};
use crate::value::{Text, Value, normalized};
use crate::{redact, suggest};

/// The variables file that is loaded automatically.
const DEFAULT_VAR_FILE: &str = "quorate.vars.hcl";

/// A `-var` or `-var-file` option.
#[derive(Clone, PartialEq, Eq)]
pub enum VarSource {
    /// `-var name=value`, unparsed.
    Assignment(String),
    /// `-var-file path`
    File(String),
}

/// Omits the value, which may be a secret.
impl fmt::Debug for VarSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            VarSource::File(path) => write!(f, "-var-file={path}"),
            VarSource::Assignment(text) => {
                write!(f, "-var={}=...", text.split_once('=').map_or("", |(name, _)| name))
            }
        }
    }
}

/// The sources of variable values other than the automatically loaded files.
#[derive(Clone, Copy)]
pub struct VarInputs<'a> {
    /// The `QUORATE_VAR_name` environment variables, without the prefix.
    pub environment: &'a BTreeMap<String, String>,
    /// `-var` and `-var-file`.
    pub command_line: &'a [VarSource],
}

/// How to handle a variable that has neither a value nor a default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    /// Report an error.
    Reject,
    /// Use an unknown value. For commands that only validate or try out expressions.
    Unknown,
    /// Use a [withheld](Value::withheld) value if the variable is sensitive, and otherwise report
    /// an error. For an offline plan, which runs without secrets.
    WithholdSensitive,
}

/// Returns the value of every root module variable, converted to its type and marked if sensitive.
///
/// Later sources take precedence: the environment, `quorate.vars.hcl`, `*.auto.vars.hcl` in name
/// order, then the command line. All input is added to `sources`, except sensitive command-line
/// values. Validation rules are not checked here, because they may refer to other objects.
pub fn root_values(
    config: &Config,
    inputs: VarInputs<'_>,
    missing: Missing,
    source: &dyn Source,
    sources: &mut Sources,
    diags: &mut Diagnostics,
) -> Result<BTreeMap<Text, Value>, Reported> {
    let Some(root) = config.modules.get(&ModulePath::default()) else {
        return Err(diags.error(Diagnostic::bug("No root module", "It was not loaded.")));
    };
    let before = diags.len();
    let mut gather = Gather {
        root,
        missing,
        source,
        sources,
        diags,
        given: BTreeMap::new(),
        input_failed: false,
    };
    gather.environment(inputs.environment);
    gather.auto_loaded_files();
    for source in inputs.command_line {
        match source {
            VarSource::File(path) => gather.file(path),
            VarSource::Assignment(text) => gather.assignment(text),
        }
    }
    let values = gather.values();
    diags.reported_since(before).map(|()| values)
}

/// An unevaluated value. Only the one with the highest precedence is evaluated.
enum Given {
    /// A raw string, and a phrase that describes its origin.
    Text(String, &'static str),
    /// An expression in a file.
    Expr(Expr, Span),
}

struct Gather<'a> {
    root: &'a Module,
    missing: Missing,
    source: &'a dyn Source,
    sources: &'a mut Sources,
    diags: &'a mut Diagnostics,
    given: BTreeMap<Text, Given>,
    /// True if a file or option could not be read, in which case unset variables are not reported.
    input_failed: bool,
}

impl Gather<'_> {
    /// Ignores undeclared names, because other configurations may use the same prefix.
    fn environment(&mut self, environment: &BTreeMap<String, String>) {
        for (name, text) in environment {
            let name = normalized(name);
            if self.root.variables.contains_key(&name) {
                self.given.insert(name, Given::Text(text.clone(), "in the environment"));
            }
        }
    }

    fn auto_loaded_files(&mut self) {
        // A listing error was already reported when the configuration was loaded.
        let names = self.source.list(&self.root.dir).unwrap_or_default();
        let stem = |name: &str| name.strip_suffix(".json").unwrap_or(name).to_owned();
        let default = names.iter().filter(|name| stem(name) == DEFAULT_VAR_FILE);
        let auto = names.iter().filter(|name| stem(name).ends_with(".auto.vars.hcl"));
        for name in default.chain(auto) {
            self.file(&files::join(&self.root.dir, name));
        }
    }

    fn assignment(&mut self, assignment: &str) {
        // Never include the value in diagnostics: it may be a secret.
        let Some((name, text)) = assignment.split_once('=') else {
            let detail = "The -var option requires a variable name and a value separated by an \
                          equals sign, as in -var 'name=value'.";
            self.diags.error(Diagnostic::error("Invalid -var option", detail));
            self.input_failed = true;
            return;
        };
        let trimmed = name.trim();
        if trimmed.len() != name.len() {
            let detail = "The variable name must not have leading or trailing whitespace.";
            let error = Diagnostic::error("Invalid -var option", detail);
            self.diags.error(error.help(format!("Use -var '{trimmed}=...'.")));
            self.input_failed = true;
            return;
        }
        let name = normalized(name);
        if self.root.variables.contains_key(&name) {
            self.given.insert(name, Given::Text(text.to_owned(), "on the command line"));
            return;
        }
        let detail = format!(
            "The -var option sets {name:?}, but the root module does not declare that variable."
        );
        let error = Diagnostic::error("Value for undeclared variable", detail);
        let suggestion = suggest::did_you_mean(&name, self.root.variables.keys());
        self.diags.error(error.maybe_help(suggestion));
    }

    fn file(&mut self, path: &str) {
        let before = self.diags.len();
        let has_secrets = self.root.variables.values().any(|variable| variable.sensitive);
        let excerpts = if has_secrets { Excerpts::NamesOnly } else { Excerpts::Whole };
        let found = arguments(path, excerpts, self.source, self.sources, self.diags);
        self.input_failed |= self.diags.len() > before;
        found.into_iter().flatten().for_each(|argument| self.entry(argument));
    }

    fn entry(&mut self, Argument { name, at, expr }: Argument) {
        if self.root.variables.contains_key(&name) {
            self.given.insert(name, Given::Expr(expr, at));
            return;
        }
        let detail = format!(
            "A value was given for {name:?}, but the root module does not declare that variable."
        );
        let warning = Diagnostic::warning("Value for undeclared variable", detail).at(at);
        let suggestion = suggest::did_you_mean(&name, self.root.variables.keys());
        self.diags.push(warning.maybe_help(suggestion));
    }

    fn values(mut self) -> BTreeMap<Text, Value> {
        let mut values = BTreeMap::new();
        for (name, variable) in &self.root.variables {
            let value = match self.given.remove(name) {
                Some(given) => self.value(name, variable, given),
                None => self.default(name, variable),
            };
            let value = value.map(|value| value.sensitive_if(variable.sensitive));
            values.extend(value.map(|value| (name.clone(), value)));
        }
        values
    }

    fn default(&mut self, name: &Text, variable: &Variable) -> Option<Value> {
        if variable.default.is_some() {
            return variable.default.clone();
        }
        if self.missing == Missing::Unknown || self.input_failed {
            return Some(Value::unknown(variable.ty.plain()));
        }
        if self.missing == Missing::WithholdSensitive && variable.sensitive {
            return Some(Value::withheld(name, variable.ty.plain()));
        }
        let mut detail = format!("The variable {name:?} is not set and has no default value.");
        if let Some(description) = &variable.description {
            detail.push_str(&format!(" Description: {}", description.trim()));
        }
        let help = format!(
            "Set it with -var '{name}=...', in quorate.vars.hcl, or with the QUORATE_VAR_{name} \
             environment variable. Put a secret in secrets.auto.vars.hcl, and keep that file out \
             of Git."
        );
        let error = Diagnostic::error("No value for required variable", detail);
        self.diags.error(error.at(variable.span).help(help));
        None
    }

    fn value(&mut self, name: &Text, variable: &Variable, given: Given) -> Option<Value> {
        let (value, at, from) = self.read(name, variable, given)?;
        let is_missing = value.is_null() && !variable.nullable;
        if is_missing && variable.default.is_some() {
            return variable.default.clone();
        }
        let (summary, problem) = if is_missing {
            let why = "is null, but the variable has no default and is declared with nullable = \
                       false.";
            ("Required variable not set", why.to_owned())
        } else {
            match value.convert(&variable.ty) {
                Ok(value) => return Some(value),
                Err(reason) => {
                    let reason = if variable.sensitive {
                        reason.problem().to_owned()
                    } else {
                        reason.to_string()
                    };
                    let why = format!("does not match its type: {reason}.");
                    ("Invalid value for input variable", why)
                }
            }
        };
        let detail = format!("The value given for the variable {name:?} {from} {problem}");
        // Point at the value, unless the snippet would reveal a secret.
        let at = if variable.sensitive { variable.span } else { at.unwrap_or(variable.span) };
        self.diags.error(Diagnostic::error(summary, detail).at(at));
        None
    }

    /// Evaluates a given value. Also returns its span and a phrase that describes its origin.
    fn read(
        &mut self,
        name: &Text,
        variable: &Variable,
        given: Given,
    ) -> Option<(Value, Option<Span>, String)> {
        let mut found = Diagnostics::default();
        let (value, at, from) = match given {
            Given::Text(text, from) if variable.literal => {
                return Some((Value::string(text), None, from.to_owned()));
            }
            Given::Text(text, from) => {
                let shown = if variable.sensitive { "" } else { &*text };
                let source = self.sources.add(format!("<value of var.{name}>"), shown);
                let expr = syntax::parse_expression(&text, source);
                let value = expr.map_err(|diagnostic| found.error(*diagnostic));
                let value = value.and_then(|expr| constant(&expr, &mut found));
                (value, Span::new(source, 0..text.len()), from.to_owned())
            }
            Given::Expr(expr, at) => {
                let from = format!("at {}", self.sources.location(at));
                (constant(&expr, &mut found), expr.span(), from)
            }
        };
        for diagnostic in found.iter() {
            if !variable.sensitive {
                self.diags.push(diagnostic.clone());
                continue;
            }
            // The original diagnostic could quote the value.
            let detail = format!(
                "The value given for the variable {name:?} {from} is not a valid constant \
                 expression. It is not shown because the variable is sensitive."
            );
            let hidden = Diagnostic { detail, ..Diagnostic::error(diagnostic.summary, "") };
            self.diags.push(hidden.at(variable.span));
        }
        Some((value.ok()?, Some(at), from))
    }
}

/// Returns the constants in a variables file by name, with their spans.
///
/// # Errors
/// Fails if the file cannot be read or contains a non-constant expression.
pub fn values_of(
    path: &str,
    source: &dyn Source,
    sources: &mut Sources,
    diags: &mut Diagnostics,
) -> Result<BTreeMap<Text, (Value, Span)>, Reported> {
    let assignments = arguments(path, Excerpts::NamesOnly, source, sources, diags)?;
    let value = |Argument { name, at, expr }| Ok((name, (constant(&expr, diags)?, at)));
    assignments.into_iter().map(value).collect()
}

/// What a diagnostic may show of a variables file.
#[derive(Clone, Copy)]
enum Excerpts {
    Whole,
    /// After a typo, nothing tells which of the values is the secret.
    NamesOnly,
}

/// Parses the assignments in a variables file.
fn arguments(
    path: &str,
    excerpts: Excerpts,
    source: &dyn Source,
    sources: &mut Sources,
    diags: &mut Diagnostics,
) -> Result<Vec<Argument>, Reported> {
    let text = read_source(source, path, diags)?;
    let id = match excerpts {
        Excerpts::Whole => sources.add(path, text.clone()),
        Excerpts::NamesOnly => sources.add(path, redact::assigned_values(&text)),
    };
    if path.ends_with(".json") {
        return from_json(&text, id).map_err(|diagnostic| diags.error(*diagnostic));
    }
    let body = syntax::parse_body(&text, id).map_err(|diagnostic| diags.error(*diagnostic))?;
    let mut arguments = Vec::new();
    for item in items(body, id) {
        match item {
            Item::Attr(argument) => arguments.push(argument),
            Item::Block(block) => {
                let detail = "A variables file may contain only name = value assignments. Move \
                              blocks to a configuration file (*.hcl).";
                let error = Diagnostic::error("Unexpected block in a variables file", detail);
                diags.error(error.at(block.span));
            }
        }
    }
    Ok(arguments)
}

/// Parses a JSON variables file. `${` in strings is literal, and a `//` property is a comment.
fn from_json(text: &str, source: SourceId) -> Result<Vec<Argument>, Box<Diagnostic>> {
    // serde_json does not report the positions of values.
    let at = Span::new(source, 0..0);
    let object: hcl::Map<String, hcl::Value> = crate::json::read(text).map_err(|error| {
        let detail = format!("The file must contain a JSON object of variable values: {error}.");
        let earlier_lines = text.split_inclusive('\n').take(error.line().saturating_sub(1));
        let start: usize = earlier_lines.map(str::len).sum();
        Box::new(Diagnostic::error("Invalid JSON", detail).at(Span::new(source, start..start)))
    })?;
    let values = object.into_iter().filter(|(name, _)| name != "//");
    let argument = |(name, value): (String, hcl::Value)| {
        let node = hcl::edit::expr::Expression::from(hcl::Expression::from(value));
        Argument { name: normalized(&name), at, expr: Expr::new(source, node) }
    };
    Ok(values.map(argument).collect())
}
