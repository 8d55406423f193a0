//! Records file ownership for the `directory` transport.
//!
//! The directory belongs to the user who runs Quorate, and the host's users may not exist locally.
//! That user therefore represents root, and all other owners are recorded in a file.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use quorate_engine::world::Account;

/// The ownership file: one `OWNER:GROUP PATH` line for each path not owned by `root:root`.
pub const OWNERS_FILE: &str = ".quorate-owners";

/// The file owners of one directory host.
#[derive(Debug)]
pub struct Owners {
    owners_file: PathBuf,
    recorded: BTreeMap<String, String>,
    /// The file system UID of this process.
    me: u32,
}

impl Owners {
    /// Reads the ownership file, if it exists.
    pub fn load(root: &Path) -> io::Result<Owners> {
        let owners_file = root.join(OWNERS_FILE);
        let text = match fs::read_to_string(&owners_file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            text => text?,
        };
        let entry = |line: &str| {
            let (owner, path) = line.split_once(' ')?;
            Some((path.to_owned(), owner.to_owned()))
        };
        let me = tempfile::tempfile()?.metadata()?.uid();
        Ok(Owners { owners_file, recorded: text.lines().filter_map(entry).collect(), me })
    }

    /// The owner and group of a path.
    pub fn get(&self, path: &str, metadata: &fs::Metadata) -> (Account, Account) {
        if let Some((owner, group)) =
            self.recorded.get(path).and_then(|recorded| recorded.split_once(':'))
        {
            return (owner.into(), group.into());
        }
        let mine = metadata.uid() == self.me;
        let name = |id: u32| if mine || id == 0 { "root".into() } else { id.to_string().into() };
        (name(metadata.uid()), name(metadata.gid()))
    }

    /// Records the owner of a path that was just written.
    pub fn set(&mut self, path: &str, owner: &str, group: &str) -> io::Result<()> {
        let changed = if (owner, group) == ("root", "root") {
            self.recorded.remove(path).is_some()
        } else {
            let owner = format!("{owner}:{group}");
            self.recorded.insert(path.to_owned(), owner.clone()) != Some(owner)
        };
        if changed { self.save() } else { Ok(()) }
    }

    /// Removes the records of a path and everything below it.
    pub fn forget(&mut self, path: &str) -> io::Result<()> {
        let count = self.recorded.len();
        let below = format!("{path}/");
        self.recorded.retain(|recorded, _| recorded != path && !recorded.starts_with(&below));
        if self.recorded.len() == count { Ok(()) } else { self.save() }
    }

    fn save(&self) -> io::Result<()> {
        if self.recorded.is_empty() {
            return fs::remove_file(&self.owners_file);
        }
        let dir = self.owners_file.parent().unwrap_or(Path::new("."));
        let mut file = tempfile::NamedTempFile::new_in(dir)?;
        for (path, owner) in &self.recorded {
            writeln!(file, "{owner} {path}")?;
        }
        file.as_file().sync_all()?;
        file.persist(&self.owners_file)?;
        Ok(())
    }
}
