//! Atomic file writes: after a crash or on a full disk, a file has either its old or its new
//! content. The state has a separate implementation that supports fault injection.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown};
use std::path::Path;

use tempfile::NamedTempFile;

/// Creates or replaces a file.
///
/// # Errors
/// On error, an existing file is unchanged.
pub fn write(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let file = temp_file(path, bytes)?;
    fs::set_permissions(file.path(), Permissions::from_mode(mode))?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    sync_dir(path);
    Ok(())
}

/// Creates a new file that only its owner can access.
///
/// # Errors
/// Fails if `path` exists, and leaves it unchanged.
pub fn create_new(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = temp_file(path, bytes)?;
    file.as_file().sync_all()?;
    file.persist_noclobber(path)?;
    sync_dir(path);
    Ok(())
}

/// Creates a directory with all of `files` or none. Only their owner can access them.
///
/// # Errors
/// Fails if `path` exists and is not an empty directory, and leaves it unchanged.
pub fn create_dir(path: &Path, files: &[(&str, &str)]) -> io::Result<()> {
    let mut builder = tempfile::Builder::new();
    builder.prefix(".quorate-").permissions(Permissions::from_mode(0o700));
    let staged = builder.tempdir_in(dir_of(path)).map_err(|error| error.kind())?;
    for (name, content) in files {
        create_new(&staged.path().join(name), content.as_bytes())?;
    }
    fs::rename(staged.path(), path)?;
    sync_dir(path);
    Ok(())
}

/// Replaces the content of a file, following symlinks. Preserves the mode and, if permitted, the
/// owner.
///
/// # Errors
/// On error, the file is unchanged.
pub fn replace(path: &Path, text: &str) -> io::Result<()> {
    let target = fs::canonicalize(path)?;
    // A rename would bypass the file's write permission, so check it first.
    let before = OpenOptions::new().write(true).open(&target)?.metadata()?;
    write(&target, text.as_bytes(), before.mode())?;
    // Only root can change the owner. Other users can change the group to one of their own.
    let owner = Some(before.uid());
    let group = Some(before.gid());
    let _ = chown(&target, owner, group).or_else(|_| chown(&target, None, group));
    Ok(())
}

/// Writes a temporary file with mode 0600 next to `path`. It is deleted unless persisted.
fn temp_file(path: &Path, bytes: &[u8]) -> io::Result<NamedTempFile> {
    // Keep the raw OS error: tempfile's error includes the random name, which is confusing.
    let mut code = None;
    let create = |path: &Path| {
        let opened =
            OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path);
        opened.inspect_err(|error| code = error.raw_os_error())
    };
    let made = tempfile::Builder::new().prefix(".quorate-").make_in(dir_of(path), create);
    let mut file = made.map_err(|error| code.map_or(error, io::Error::from_raw_os_error))?;
    file.as_file_mut().write_all(bytes)?;
    Ok(file)
}

/// Syncs the parent directory. Errors are ignored because some file systems do not support it.
fn sync_dir(path: &Path) {
    let _ = File::open(dir_of(path)).and_then(|dir| dir.sync_all());
}

fn dir_of(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn replace_preserves_symlinks_and_modes() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.hcl");
        let link = dir.path().join("b.hcl");
        fs::write(&file, "old").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
        symlink("a.hcl", &link).unwrap();
        replace(&link, "new").unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "new");
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o640);
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2, "no temporary file remains");
    }

    #[test]
    fn write_replaces_content_and_mode() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("p");
        fs::write(&path, "old").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        write(&path, b"new", 0o600).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn create_new_does_not_overwrite() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("p");
        create_new(&path, b"first").unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert!(create_new(&path, b"second").is_err());
        assert_eq!(fs::read(&path).unwrap(), b"first");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn replace_fails_for_a_missing_file() {
        let dir = tempfile::tempdir().unwrap();
        assert!(replace(&dir.path().join("missing.hcl"), "new").is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
