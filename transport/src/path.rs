//! Validates and manipulates paths on hosts.

use quorate_engine::world::{Op, ProcessOf, Query, WorldError};

use super::error;

/// Returns the reason why a path is invalid, or `None` if it is valid.
///
/// Rejects `..`, empty components, control characters and backslashes. They are not needed on a
/// host, and could confuse tools that print one path per line.
pub fn objection(path: &str) -> Option<&'static str> {
    let Some(relative) = path.strip_prefix('/') else {
        return Some("it is not absolute");
    };
    if relative.is_empty() {
        return Some("it is the root directory");
    }
    if path.len() > 3000 {
        return Some("it is too long");
    }
    if path.chars().any(|c| c.is_control() || c == '\\') {
        return Some("it contains a control character or a backslash");
    }
    relative.split('/').find_map(|part| match part {
        "" => Some("it has an empty component"),
        "." | ".." => Some("it has a `.` or `..` component"),
        part if part.len() > 240 => Some("one of its components is too long"),
        _ => None,
    })
}

/// Returns the reason why a whole tree may not be removed. It must be at least two levels deep.
pub fn tree_objection(path: &str) -> Option<&'static str> {
    let shallow = path.bytes().filter(|byte| *byte == b'/').count() < 2;
    objection(path).or(shallow.then_some("it is less than two levels deep"))
}

/// Returns the parent directory of a path.
pub fn parent(path: &str) -> &str {
    match path.rfind('/') {
        None | Some(0) => "/",
        Some(end) => &path[..end],
    }
}

/// Returns a path relative to a directory: `/b` for `/a/b` in `/a`, and "" for `/a` itself.
pub fn below<'p>(path: &'p str, dir: &str) -> Option<&'p str> {
    let rest = path.strip_prefix(dir.trim_end_matches('/'))?;
    (rest.is_empty() || rest.starts_with('/')).then_some(rest)
}

/// Returns the temporary path of a file that is being written. kubelet and others ignore dotfiles.
///
/// The path is deterministic, so a leftover from an interrupted run is overwritten.
pub(crate) fn temp_path(path: &str) -> String {
    let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
    format!("{dir}/{}", temp_name(name))
}

/// Returns the temporary name for a file name.
pub(crate) fn temp_name(name: &str) -> String {
    format!(".{name}.quorate")
}

/// Rejects a step that changes an invalid path.
pub(crate) fn check_step(host: &str, op: &Op) -> Result<(), WorldError> {
    let (path, objection) = match op {
        Op::RemoveTree { path, .. } | Op::SetAside { path, .. } => (path, tree_objection(path)),
        Op::WriteFile { path, .. }
        | Op::RemoveFile { path, .. }
        | Op::HideFile { path }
        | Op::MakeDir { path, .. }
        | Op::RemoveDir { path }
        | Op::KeepCopy { copy: path, .. }
        | Op::Link { link: path, .. }
        | Op::TestPod { manifest: path, .. }
        | Op::Validate { path, .. } => (path, objection(path)),
        _ => return Ok(()),
    };
    objection.map_or(Ok(()), |objection| Err(error::path_refused(host, path, objection)))
}

/// Rejects a query that reads an invalid path.
pub(crate) fn check_query(host: &str, query: &Query) -> Result<(), WorldError> {
    let (Query::File { path, .. }
    | Query::Certificates { path }
    | Query::Directory { path }
    | Query::Listing { path }
    | Query::Names { path }
    | Query::PathWalk { path }
    | Query::Readers { path, .. }
    | Query::Locked { path }
    | Query::ProcessSettings { path, .. }
    | Query::Usage { path, .. }
    | Query::Runs { process: ProcessOf::Lock(path), .. }
    | Query::MissingMount { path }
    | Query::MountPoint { path }
    | Query::Disk { path }
    | Query::OtherOwner { path, .. }
    | Query::RaftLog { path }) = query
    else {
        return Ok(());
    };
    objection(path).map_or(Ok(()), |objection| Err(error::path_refused(host, path, objection)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_absolute_paths_are_touched() {
        for good in ["/etc/kubernetes/pki/ca.crt", "/a b/ü", "/x"] {
            assert_eq!(objection(good), None, "{good}");
        }
        for bad in ["", "etc", "/", "//etc", "/etc/", "/etc/../root", "/etc/./x", "/a\nb", "/a\\b"]
        {
            assert!(objection(bad).is_some(), "{bad}");
        }
        assert!(tree_objection("/var").is_some());
        assert_eq!(tree_objection("/var/lib"), None);
    }

    #[test]
    fn temp_file_is_next_to_its_target() {
        assert_eq!(temp_path("/etc/kubernetes/x.yaml"), "/etc/kubernetes/.x.yaml.quorate");
        assert_eq!(temp_path("/x"), "/.x.quorate");
        assert_eq!((parent("/x"), parent("/a/b")), ("/", "/a"));
        assert_eq!(
            [below("/a/b", "/a"), below("/a/b", "/"), below("/a", "/a")].map(Option::unwrap),
            ["/b", "/a/b", ""]
        );
        assert_eq!(below("/ab", "/a"), None);
    }
}
