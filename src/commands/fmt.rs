//! The command `quorate fmt`.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use clap::Args as ClapArgs;
use quorate_engine::config::{MAX_FILE_SIZE, decode_text, is_hcl_file, read_text};
use quorate_engine::diag::{Diagnostic, Diagnostics, Reported};
use quorate_engine::syntax;
use similar::TextDiff;

use crate::args::switch;
use crate::files::atomic_file;
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;

/// Arguments of `fmt`.
#[derive(Clone, Debug, ClapArgs)]
#[allow(clippy::duplicated_attributes, reason = "several arguments are switches")]
#[command(
    mut_arg("list", switch),
    mut_arg("write", switch),
    mut_arg("diff", switch),
    mut_arg("check", switch),
    mut_arg("recursive", switch)
)]
pub struct FmtArgs {
    /// Files or directories to format, or "-" for standard input (default: the current directory).
    #[arg(value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// List the files whose formatting differs.
    #[arg(long, default_value_t = true)]
    pub list: bool,
    /// Write the result to the source files.
    #[arg(long, default_value_t = true)]
    pub write: bool,
    /// Show the formatting changes as a diff.
    #[arg(long, default_value_t = false)]
    pub diff: bool,
    /// Only check the formatting; exit with status 3 if a file is not formatted.
    #[arg(long, default_value_t = false)]
    pub check: bool,
    /// Also process files in subdirectories.
    #[arg(long, default_value_t = false)]
    pub recursive: bool,
}

/// The name of standard input in diagnostics and diffs.
const STDIN: &str = "<stdin>";

/// Formats files or standard input.
pub fn run(context: &mut Context, args: &FmtArgs) -> Result<Exit, Stop> {
    let is_formatted = if args.paths.iter().any(|path| path == Path::new("-")) {
        standard_input(context, args)
    } else {
        files(context, args)
    };
    match is_formatted {
        Err(Stop::Reported(_)) => Ok(Exit::FmtFailed),
        Err(stop) => Err(stop),
        Ok(_) if context.diagnostics.has_errors() => Ok(Exit::FmtFailed),
        Ok(false) if args.check => Ok(Exit::Unformatted),
        Ok(_) => Ok(Exit::Success),
    }
}

/// Formats each file and returns true if all were already formatted. An error in one file is
/// reported and does not stop the others.
fn files(context: &mut Context, args: &FmtArgs) -> Result<bool, Stop> {
    let mut all_formatted = true;
    for found in find_files(&args.paths, args.recursive) {
        let reported = found.map_err(|problem| context.diagnostics.error(*problem).into());
        match reported.and_then(|name| file(context, args, &name)) {
            Err(Stop::Reported(_)) => {}
            is_formatted => all_formatted &= is_formatted?,
        }
    }
    Ok(all_formatted)
}

fn file(context: &mut Context, args: &FmtArgs, name: &str) -> Result<bool, Stop> {
    let text = read_text(&context.environment.files(), name, &mut context.diagnostics)?;
    let formatted = formatted(context, name, &text)?;
    let is_formatted = *formatted == *text;
    let writes = args.write && !args.check;
    if !is_formatted {
        if args.list {
            context.ui.line(name)?;
        }
        if writes {
            atomic_file::replace(Path::new(name), &formatted).map_err(|error| {
                let detail = format!("Writing {name:?} failed: {error}. The file is unchanged.");
                context.diagnostics.error(Diagnostic::external("Cannot write file", detail))
            })?;
        }
        if args.diff {
            diff(context, name, &text, &formatted)?;
        }
    }
    if !(args.list || args.diff || args.check || writes) {
        context.ui.out.write_all(formatted.as_bytes())?;
    }
    Ok(is_formatted)
}

/// Formats standard input and prints the result.
fn standard_input(context: &mut Context, args: &FmtArgs) -> Result<bool, Stop> {
    if args.paths.len() > 1 {
        let detail = "Standard input (\"-\") cannot be combined with other paths.";
        return Err(context.diagnostics.error(Diagnostic::error("Too many paths", detail)).into());
    }
    let text = input(&mut context.diagnostics)?;
    let formatted = formatted(context, STDIN, &text)?;
    let is_formatted = *formatted == *text;
    match (args.diff, args.check) {
        (true, _) => diff(context, STDIN, &text, &formatted)?,
        (false, true) => {}
        (false, false) => context.ui.out.write_all(formatted.as_bytes())?,
    }
    Ok(is_formatted)
}

fn input(diagnostics: &mut Diagnostics) -> Result<Arc<str>, Reported> {
    let mut bytes = Vec::new();
    let read = io::stdin().lock().take(MAX_FILE_SIZE + 1).read_to_end(&mut bytes);
    let problem = match read {
        Ok(_) if bytes.len() as u64 <= MAX_FILE_SIZE => {
            return decode_text(STDIN, &bytes, diagnostics);
        }
        Ok(_) => format!("it is larger than {} MiB", MAX_FILE_SIZE >> 20),
        Err(error) => error.to_string(),
    };
    let detail = format!("Reading standard input failed: {problem}.");
    Err(diagnostics.error(Diagnostic::error("Cannot read input", detail)))
}

/// Formats `text`. The source is retained only on error, for the diagnostic's snippet.
fn formatted(context: &mut Context, name: &str, text: &str) -> Result<String, Reported> {
    let kept = context.sources.clone();
    let source = context.sources.add(name, text);
    let formatted =
        syntax::format(text, source).map_err(|problem| context.diagnostics.error(*problem))?;
    context.sources = kept;
    Ok(formatted)
}

/// Prints a unified diff with Terraform's labels, which `patch -p1` accepts.
fn diff(context: &mut Context, name: &str, old: &str, new: &str) -> io::Result<()> {
    let diff = TextDiff::from_lines(old, new);
    let old_label = format!("old/{name}");
    let new_label = format!("new/{name}");
    write!(context.ui.out, "{}", diff.unified_diff().header(&old_label, &new_label))
}

/// File extensions accepted for explicitly named files, including Terraform's.
const EXTENSIONS: [&str; 3] = ["hcl", "tf", "tfvars"];

/// The name of a file to format, or an error.
type Found = Result<String, Box<Diagnostic>>;

/// Expands `paths` to files, in argument order. Directory entries are sorted by name.
fn find_files(paths: &[PathBuf], is_recursive: bool) -> Vec<Found> {
    let here = [PathBuf::from(".")];
    let paths = if paths.is_empty() { &here[..] } else { paths };
    let mut found = Vec::new();
    for path in paths {
        let path = normalized(path);
        match fs::metadata(&path) {
            Ok(meta) if meta.is_dir() => directory(&path, is_recursive, &mut found),
            Ok(meta) => found.push(explicit_file(&path, meta.is_file())),
            Err(error) => {
                let detail = format!("Cannot format {}: {error}.", path.display());
                found.push(Err(Box::new(Diagnostic::error("No such file or directory", detail))));
            }
        }
    }
    found
}

/// Collects a directory's files. Skips hidden directories and symlinked ones, which may loop.
fn directory(dir: &Path, is_recursive: bool, found: &mut Vec<Found>) {
    let mut entries = match fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Ok(entries) => entries,
        Err(error) => {
            let detail = format!("Listing the files of {} failed: {error}.", dir.display());
            return found.push(Err(Box::new(Diagnostic::error("Cannot read directory", detail))));
        }
    };
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let file_name = entry.file_name();
        let path = normalized(&dir.join(&file_name));
        let shown = file_name.to_string_lossy();
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            if is_recursive && !shown.starts_with('.') {
                directory(&path, is_recursive, found);
            }
        } else if is_hcl_file(&shown) && fs::metadata(&path).is_ok_and(|meta| meta.is_file()) {
            found.push(text_of(&path));
        }
    }
}

/// Checks that an explicitly named file has a native-syntax extension.
fn explicit_file(path: &Path, is_file: bool) -> Found {
    let known = path.extension().is_some_and(|end| EXTENSIONS.iter().any(|known| end == *known));
    if known && is_file {
        return text_of(path);
    }
    let detail = format!(
        "Cannot format {}: only .hcl, .tf and .tfvars files and directories of .hcl files are \
         supported.",
        path.display()
    );
    Err(Box::new(Diagnostic::error("Not a configuration file", detail)))
}

fn text_of(path: &Path) -> Found {
    path.to_str().map(str::to_owned).ok_or_else(|| {
        let detail = format!("The file name {} is not valid UTF-8.", path.display());
        Box::new(Diagnostic::error("Invalid file name", detail))
    })
}

/// Normalizes a path: `./a//b` becomes `a/b`.
fn normalized(path: &Path) -> PathBuf {
    let normalized: PathBuf = path.components().filter(|part| *part != Component::CurDir).collect();
    if normalized.as_os_str().is_empty() { PathBuf::from(".") } else { normalized }
}
