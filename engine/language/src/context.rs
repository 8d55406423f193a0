//! The external inputs of functions: files and directories.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::value::Text;

/// Function inputs other than arguments. They stay constant during a run.
#[derive(Clone, Debug)]
pub struct Ambient {
    /// The files that `file` and related functions can read.
    pub files: Arc<dyn Files>,
    /// `path.module`: the module's directory. As in Terraform, relative paths are resolved against
    /// `path.cwd`, not against this.
    pub module_dir: Text,
    /// `path.root`: the root module's directory.
    pub root_dir: Text,
}

/// A snapshot of files: reading a path twice gives the same bytes during one run.
pub trait Files: std::fmt::Debug + Send + Sync {
    /// Returns the contents of a file.
    fn read(&self, path: &str) -> Result<Arc<[u8]>, FileError>;
    /// Returns `path.cwd`, the base of relative paths, if it is known.
    fn working_dir(&self) -> Option<Text> {
        None
    }
}

/// The files that functions such as `file` read in an earlier run. Any other path is
/// reported as missing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FileSnapshot {
    /// File contents, keyed by the path passed to the function.
    pub contents: BTreeMap<String, Arc<[u8]>>,
}

impl Files for FileSnapshot {
    fn read(&self, path: &str) -> Result<Arc<[u8]>, FileError> {
        self.contents.get(path).cloned().ok_or_else(|| FileError::Absent(path.to_owned()))
    }
}

/// The reason why a file cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// There is no such file.
    #[error("no file exists at {0:?}")]
    Absent(String),
    /// The file exists, but cannot be read.
    #[error("cannot read {0:?}: {1}")]
    Unreadable(String, String),
}

/// An environment without files, for tests and command-line expressions.
impl Default for Ambient {
    fn default() -> Self {
        Ambient {
            files: Arc::new(FileSnapshot::default()),
            module_dir: ".".into(),
            root_dir: ".".into(),
        }
    }
}
