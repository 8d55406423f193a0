//! Loads a configuration: the root module's files and all child modules.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::decode::{Decoder, Item, items};
use super::files::{self, Source};
use super::{Call, Config, Module, Settings, check};
use crate::addr::ModulePath;
use crate::advice::{Quorate, help};
use crate::context::FileError;
use crate::diag::{Diagnostic, Diagnostics, Reported};
use crate::source::Sources;
use crate::suggest;
use crate::syntax;
use crate::value::Text;

/// The modules embedded in the binary: file names and contents, keyed by module name.
pub type Builtins<'a> = BTreeMap<&'a str, &'a [(&'a str, &'a str)]>;

/// The prefix of the source of a built-in module.
pub(super) const BUILTIN: &str = "builtin:";

/// The maximum number of module calls. Stops exponential growth from nested calls.
const MAX_CALLS: usize = 1000;

/// Loads the configuration in `dir`.
///
/// Every file read is added to `sources`, even if loading fails, because diagnostics point into it.
/// All modules are loaded, so that one run reports all errors.
pub fn load(
    dir: &str,
    source: &dyn Source,
    builtins: &Builtins<'_>,
    sources: &mut Sources,
    diags: &mut Diagnostics,
) -> Result<Config, Reported> {
    let before = diags.len();
    let mut loader = Loader::new(source, builtins, sources, diags);
    loader.all(&files::normalize(dir));
    let Loader { modules, settings, complete, .. } = loader;
    // Skip the checks if a file failed to load: its declarations would be reported as missing.
    if complete {
        check::check(&modules, diags);
    }
    diags.reported_since(before)?;
    Ok(Config { sources: sources.clone(), modules, settings: settings.unwrap_or_default() })
}

/// Loads only the root module's settings, ignoring errors. Used by commands that need the backend
/// and seal settings even if the rest of the configuration is invalid.
pub fn settings_of(dir: &str, source: &dyn Source, sources: &mut Sources) -> Settings {
    let builtins = Builtins::new();
    let mut discarded = Diagnostics::default();
    let mut loader = Loader::new(source, &builtins, sources, &mut discarded);
    let texts = loader.texts(&files::normalize(dir));
    let mut module = Module::default();
    let mut settings = Settings::default();
    // Only parse files that contain the block's keyword.
    for (name, text) in texts.into_iter().filter(|(_, text)| text.contains(SETTINGS)) {
        let Ok(mut items) = loader.parse(name, text) else { continue };
        items.retain(|parsed| matches!(parsed, Item::Block(block) if &*block.kind == SETTINGS));
        loader.decode(items, &mut module, &mut settings);
    }
    settings
}

/// The type of the settings block.
const SETTINGS: &str = "quorate";

struct Loader<'a> {
    source: &'a dyn Source,
    builtins: &'a Builtins<'a>,
    sources: &'a mut Sources,
    diags: &'a mut Diagnostics,
    /// The decoded modules, keyed by [`Source::identity`].
    loaded: BTreeMap<String, Arc<Module>>,
    modules: BTreeMap<ModulePath, Arc<Module>>,
    /// The settings of the root module, which is loaded first.
    settings: Option<Settings>,
    /// True if all files could be read and parsed.
    complete: bool,
}

/// A module that is queued for loading.
struct Pending {
    path: ModulePath,
    dir: String,
    /// The directory identities of all modules from the root to this one, for cycle detection.
    chain: Vec<String>,
}

impl<'a> Loader<'a> {
    fn new(
        source: &'a dyn Source,
        builtins: &'a Builtins<'a>,
        sources: &'a mut Sources,
        diags: &'a mut Diagnostics,
    ) -> Self {
        Loader {
            source,
            builtins,
            sources,
            diags,
            loaded: BTreeMap::new(),
            modules: BTreeMap::new(),
            settings: None,
            complete: true,
        }
    }

    /// Loads the root module and all its descendants. Works breadth-first, so that deep nesting
    /// cannot overflow the stack.
    fn all(&mut self, dir: &str) {
        let identity = self.source.identity(dir);
        let root =
            Pending { path: ModulePath::default(), dir: dir.to_owned(), chain: vec![identity] };
        let mut pending = VecDeque::from([root]);
        while let Some(next) = pending.pop_front() {
            let Some(identity) = next.chain.last() else { continue };
            let known = self.loaded.get(identity).cloned();
            let first = known.is_none();
            let module = known.unwrap_or_else(|| self.module(&next.dir, identity));
            for call in module.calls.values() {
                pending.extend(self.follow(call, &next, first));
            }
            self.modules.insert(next.path, module);
            if self.modules.len() + pending.len() > MAX_CALLS {
                let detail = format!("The configuration has more than {MAX_CALLS} module calls.");
                self.diags.error(Diagnostic::error("Too many module calls", detail));
                return;
            }
        }
    }

    /// Resolves a module call. Errors are reported only on the `first` visit to the calling module,
    /// since later visits would repeat them.
    fn follow(&mut self, call: &Call, from: &Pending, first: bool) -> Option<Pending> {
        let problem = match self.locate(call, &from.dir) {
            Ok((dir, identity)) if from.chain.contains(&identity) => {
                recursion_error(call, from, &dir)
            }
            Ok((dir, identity)) => {
                let chain = from.chain.iter().cloned().chain([identity]).collect();
                return Some(Pending { path: from.path.child(call.name.clone()), dir, chain });
            }
            Err(problem) => problem,
        };
        if first {
            self.diags.error(problem.at(call.source_span));
        }
        None
    }

    /// Returns the source directory of a module call, and its identity.
    fn locate(&self, call: &Call, from: &str) -> Result<(String, String), Diagnostic> {
        let source = &*call.source;
        if let Some(name) = source.strip_prefix(BUILTIN) {
            // A saved plan contains the built-in modules that it was created with.
            if self.builtins.contains_key(name) || self.source.has_module(source) {
                return Ok((source.to_owned(), source.to_owned()));
            }
            return Err(unknown_builtin(source, name, self.builtins));
        }
        let local = ["./", "../"].iter().any(|prefix| source.starts_with(prefix));
        if !local && !matches!(source, "." | "..") {
            return Err(self.not_local(source, from));
        }
        if from.starts_with(BUILTIN) {
            let detail = "A built-in module can only call other built-in modules.";
            return Err(Diagnostic::error("Invalid module source", detail));
        }
        let dir = files::join(from, source);
        self.source.list(&dir).map_err(|error| {
            let detail = match error {
                FileError::Absent(_) => format!("The directory {dir:?} does not exist."),
                FileError::Unreadable(_, reason) => {
                    format!("Cannot read the directory {dir:?}: {reason}.")
                }
            };
            Diagnostic::error("Unreadable module", detail)
        })?;
        let identity = self.source.identity(&dir);
        Ok((dir, identity))
    }

    fn not_local(&self, source: &str, from: &str) -> Diagnostic {
        let detail = format!(
            "{source:?} is neither a local path (starting with \"./\" or \"../\") nor a built-in \
             module (\"builtin:NAME\"). Modules from registries and repositories are not \
             supported."
        );
        let diagnostic = Diagnostic::error("Unsupported module source", detail);
        if self.builtins.contains_key(source) {
            return diagnostic.help(format!("Did you mean {:?}?", format!("{BUILTIN}{source}")));
        }
        let dir = !source.starts_with('/') && self.source.list(&files::join(from, source)).is_ok();
        if dir && !from.starts_with(BUILTIN) {
            return diagnostic.help(format!("Did you mean {:?}?", format!("./{source}")));
        }
        diagnostic
    }

    /// Reads and decodes the module in `dir`.
    fn module(&mut self, dir: &str, identity: &str) -> Arc<Module> {
        let mut module = Module { dir: dir.into(), ..Module::default() };
        let mut settings = Settings::default();
        for (name, text) in self.texts(dir) {
            let Ok(items) = self.parse(name, text) else {
                self.complete = false;
                continue;
            };
            self.decode(items, &mut module, &mut settings);
        }
        match &self.settings {
            None => self.settings = Some(settings),
            Some(_) => self.warn_ignored_settings(&settings),
        }
        let module = Arc::new(module);
        self.loaded.insert(identity.to_owned(), module.clone());
        module
    }

    fn parse(&mut self, name: String, text: Arc<str>) -> Result<Vec<Item>, Reported> {
        let source = self.sources.add(name, text.clone());
        let body = syntax::parse_body(&text, source);
        Ok(items(body.map_err(|diagnostic| self.diags.error(*diagnostic))?, source))
    }

    /// Adds the items of one file to a module and its settings.
    fn decode(&mut self, items: Vec<Item>, module: &mut Module, settings: &mut Settings) {
        Decoder { sources: self.sources, diags: self.diags, module, settings }.file(items);
    }

    fn warn_ignored_settings(&mut self, settings: &Settings) {
        let backend = settings.backend.iter().map(|block| block.span);
        let seal = settings.seal.iter().map(|seal| seal.span);
        let sign_commands = settings.sign_commands.values().map(|block| block.span);
        for span in backend.chain(seal).chain(sign_commands) {
            let detail = "This block has no effect, because backend, seal and sign_command blocks \
                          are read only from the root module.";
            self.diags.push(Diagnostic::warning("Settings are ignored", detail).at(span));
        }
    }

    /// Returns the names and contents of the configuration files in `dir`.
    fn texts(&mut self, dir: &str) -> Vec<(String, Arc<str>)> {
        if let Some(files) = dir.strip_prefix(BUILTIN).and_then(|name| self.builtins.get(name)) {
            return files
                .iter()
                .filter(|(file, _)| is_configuration(file))
                .map(|(file, text)| (format!("{dir}/{file}"), Arc::from(*text)))
                .collect();
        }
        let names = match self.source.list(dir) {
            Ok(names) => names,
            Err(error) => {
                let detail = format!("Failed to read the configuration: {error}.");
                self.diags.error(Diagnostic::error("Unreadable configuration", detail));
                return Vec::new();
            }
        };
        for name in names.iter().filter(|name| !name.starts_with('.')) {
            self.refuse_terraform_file(&files::join(dir, name));
        }
        let files: Vec<String> = names.into_iter().filter(|name| is_configuration(name)).collect();
        if files.is_empty() {
            let detail = format!("The directory {dir:?} contains no configuration files (*.hcl).");
            let help = if dir == "." {
                help!(
                    "Change to the cluster's directory. To describe a new cluster here, run: {}",
                    Quorate::Init.with("NAME=ADDRESS...")
                )
            } else {
                help!("Check the module's `source`.")
            };
            self.diags.error(Diagnostic::error("No configuration files", detail).help(help));
        }
        let mut texts = Vec::new();
        for file in files {
            let path = files::join(dir, &file);
            match read_source(self.source, &path, self.diags) {
                Ok(text) => texts.push((path, text)),
                Err(_) => self.complete = false,
            }
        }
        texts
    }

    /// Rejects JSON configuration and override files, which only Terraform supports.
    fn refuse_terraform_file(&mut self, path: &str) {
        let (summary, why) = if path.ends_with(".hcl.json") && !path.ends_with(".vars.hcl.json") {
            ("Unsupported JSON configuration", "JSON syntax. Rewrite it in HCL, in a *.hcl file.")
        } else if is_override(path) {
            ("Unsupported override file", "overrides. Edit the original blocks or use variables.")
        } else {
            return;
        };
        let detail = format!("Cannot load {path:?}: Quorate does not support {why}");
        self.diags.error(Diagnostic::error(summary, detail));
        self.complete = false;
    }
}

/// Returns true if `dir` contains configuration files. Also returns true if it cannot be listed, so
/// that loading reports the error.
pub fn has_configuration(dir: &str, source: &dyn Source) -> bool {
    source.list(dir).map_or(true, |names| names.iter().any(|name| is_configuration(name)))
}

/// Returns true if a file in a module's directory is part of the module.
fn is_configuration(file: &str) -> bool {
    is_hcl_file(file) && !file.ends_with(".vars.hcl") && !is_override(file)
}

/// Returns true for configuration and variable files in HCL syntax. Excludes generated lock files
/// and hidden files.
pub fn is_hcl_file(file: &str) -> bool {
    file.ends_with(".hcl") && !file.ends_with(".lock.hcl") && !file.starts_with('.')
}

/// Returns true if Terraform would treat the file as an override file.
fn is_override(path: &str) -> bool {
    let file = path.rsplit('/').next().unwrap_or(path);
    file == "override.hcl" || file.ends_with("_override.hcl")
}

/// Reads a file to evaluate. Its lines end with LF, however they were saved: a heredoc would
/// otherwise carry the CRLF of a Git checkout to the hosts, and restart what reads it there.
pub(super) fn read_source(
    source: &dyn Source,
    path: &str,
    diags: &mut Diagnostics,
) -> Result<Arc<str>, Reported> {
    Ok(read_text(source, path, diags)?.replace("\r\n", "\n").into())
}

/// Reads a text file, with its own line endings.
pub fn read_text(
    source: &dyn Source,
    path: &str,
    diags: &mut Diagnostics,
) -> Result<Arc<str>, Reported> {
    let bytes = source.read(path).map_err(|error| {
        let detail = format!("Failed to read a configuration file: {error}.");
        diags.error(Diagnostic::error("Unreadable file", detail))
    })?;
    decode_text(path, &bytes, diags)
}

/// Decodes the contents of a text file. `name` identifies it in diagnostics.
pub fn decode_text(
    name: &str,
    bytes: &[u8],
    diags: &mut Diagnostics,
) -> Result<Arc<str>, Reported> {
    crate::text::decode(bytes).map(Arc::from).map_err(|malformed| {
        let detail = format!("In {name:?}, {malformed}.");
        let error = Diagnostic::error("Invalid character encoding", detail);
        diags.error(error.help("Save the file as UTF-8."))
    })
}

fn unknown_builtin(source: &str, name: &str, builtins: &Builtins<'_>) -> Diagnostic {
    let known: Vec<String> = builtins.keys().map(|name| format!("{BUILTIN}{name}")).collect();
    let detail = match known.len() {
        0 => format!("There is no built-in module named {name:?}."),
        _ => format!(
            "There is no built-in module named {name:?}. Available modules: {}.",
            known.join(", ")
        ),
    };
    let diagnostic = Diagnostic::error("Unknown built-in module", detail);
    diagnostic.maybe_help(suggest::did_you_mean(source, &known))
}

/// Builds the error for a recursive module call.
fn recursion_error(call: &Call, from: &Pending, dir: &str) -> Diagnostic {
    let names = from.path.0.iter().chain([&call.name]).map(|name: &Text| &**name);
    let calls: Vec<String> = names.map(|name| format!("module.{name}")).collect();
    let chain = calls.join(" -> ");
    let detail = format!("The module in {dir:?} is called recursively: {chain}.");
    Diagnostic::error("Module calls itself", detail)
}
