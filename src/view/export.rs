//! Summarizes what `snapshot export` has written, and what to do with it.

use std::path::Path;

use quorate_operations::contents::namespace::{NamespaceExport, ObjectCounts, Omission};
use quorate_operations::contents::prefix::PrefixExport;

use crate::review::Field;
use crate::wording::text::{count, shell_word};

/// Returns the summary of an export of keys to `path`. `origin` describes the snapshot.
pub fn prefix_summary(origin: &str, path: &Path, export: &PrefixExport) -> Vec<Field> {
    let mut left_out = Vec::new();
    if export.leased > 0 {
        let keys = count(export.leased, "key");
        left_out.push(format!("{keys} with a lease, which would not expire if written back"));
    }
    if export.kubernetes > 0 {
        let keys = count(export.kubernetes, "key");
        left_out.push(format!("{keys} of Kubernetes, which only -namespace exports"));
    }
    if let Some(deleted) = export.deleted {
        let keys = count(deleted.keys, "deleted key");
        left_out.push(format!("{keys}, which -revision={} exports", deleted.revision));
    }
    let next = "To write the missing keys back, follow \"Recover other keys\" in \
                docs/backup-and-restore.md. Then delete the file, which is not encrypted.";
    vec![
        ("Snapshot", vec![origin.to_owned()]),
        ("Exported", vec![format!("{} to {}", count(export.keys, "key"), path.display())]),
        ("Left out", left_out),
        ("Next", vec![next.to_owned()]),
    ]
}

/// Returns the summary of an export of manifests to `path`. `origin` describes the snapshot.
pub fn namespace_summary(origin: &str, path: &Path, export: &NamespaceExport) -> Vec<Field> {
    let objects = count(export.exported.values().sum(), "object");
    let exported = format!("{objects} to {}: {}", path.display(), listed(&export.exported));
    let mut left_out = Vec::new();
    for (omission, counts) in &export.left_out {
        let why = match omission {
            Omission::Recreated => "Recreated by controllers",
            Omission::Finished => "Finished, and would run again",
            Omission::Transient => "Short-lived",
        };
        left_out.push(format!("{why}: {}", listed(counts)));
    }
    let mut fields = vec![
        ("Snapshot", vec![origin.to_owned()]),
        ("Exported", vec![exported]),
        ("Left out", left_out),
    ];
    for note in &export.attention {
        let command = note.command.iter().map(|command| format!("  {command}"));
        fields.push(("Attention", [note.text.clone()].into_iter().chain(command).collect()));
    }
    // Client-side apply copies each object into an annotation, which is limited to 256 KiB.
    let apply = format!("  kubectl apply --server-side -f {}", shell_word(&path.to_string_lossy()));
    let next = "The file is not encrypted. Review it, apply it, and then delete it:";
    fields.push(("Next", vec![next.to_owned(), apply]));
    fields
}

fn listed(counts: &ObjectCounts) -> String {
    let entries = counts.iter().map(|(resource, number)| format!("{resource} ({number})"));
    entries.collect::<Vec<_>>().join(", ")
}
