use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;

use quorate_engine::digest::sha256_hex;

use super::*;

/// Saved by etcd 3.6.17 after writing 150 keys one at a time and deleting one.
const SAVED: &[u8] = include_bytes!("testdata/150-keys.db");

/// Reads a file with this content.
fn read(content: &[u8]) -> Result<Snapshot, Box<Diagnostic>> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("etcd.db");
    std::fs::write(&path, content).unwrap();
    Snapshot::read(&path)
}

#[test]
fn reads_metadata_of_a_valid_snapshot() {
    let snapshot = read(SAVED).unwrap();
    assert_eq!((snapshot.revision, snapshot.size), (152, SAVED.len() as u64));
    assert_eq!(snapshot.sha256, sha256_hex(SAVED));
    assert_eq!(snapshot.version.as_deref(), Some("3.6.0"));
}

/// A new cluster has etcd's `MinClusterVersion` until its leader has asked every member.
#[test]
fn version_of_a_new_cluster_is_unknown() {
    let mut database = SAVED[..SAVED.len() - 32].to_vec();
    for at in memchr::memmem::find_iter(SAVED, b"clusterVersion3.6.0") {
        database[at + "clusterVersion3.".len()] = b'0';
    }
    assert_eq!(read(&database).unwrap().version, None);
}

#[test]
fn truncation_is_detected_from_the_first_bytes() {
    let size = SAVED.len() as u64;
    assert!(is_complete(&SAVED[..64], size));
    // The first two sizes would be possible for a smaller snapshot.
    for cut in [size - 4096, 20_000, size - 1] {
        assert!(!is_complete(&SAVED[..64], cut), "{cut}");
    }
    assert!(!is_complete(&SAVED[..32], 32) && !is_complete(&[0; 64], size));
}

#[test]
fn rejects_corrupt_and_non_snapshot_files() {
    let mut flipped = SAVED.to_vec();
    flipped[20_000] ^= 1;
    let table: [(&[u8], &str); 5] = [
        (&flipped, "Corrupt snapshot"),
        (&SAVED[..5000], "Corrupt snapshot"),
        (&SAVED[..40], "Not a snapshot"),
        (b"age-encryption.org/v1\n", "Not a snapshot"),
        (b"", "Not a snapshot"),
    ];
    for (content, summary) in table {
        assert_eq!(read(content).unwrap_err().summary, summary, "{} bytes", content.len());
    }
    let detail = read(&SAVED[..5000]).unwrap_err().detail;
    assert!(detail.ends_with("is truncated at 5000 of 36896 bytes."), "{detail}");
}

#[test]
fn accepts_a_member_database_without_checksum() {
    let snapshot = read(&SAVED[..SAVED.len() - 32]).unwrap();
    assert_eq!((snapshot.revision, snapshot.has_checksum), (152, false));
    // The second meta page is used if the first is invalid.
    let mut torn = SAVED[..SAVED.len() - 32].to_vec();
    torn[16 + 16] ^= 1;
    assert_eq!(read(&torn).unwrap().revision, 152);
}

#[test]
fn save_time_comes_from_the_file_name() {
    assert_eq!(timestamp_in_name(Path::new("a/etcd-20261220T020000Z.db")), Some(1_797_732_000));
    assert_eq!(timestamp_in_name(Path::new("20261220T020000Z.db")), Some(1_797_732_000));
    assert_eq!(timestamp_in_name(Path::new("etcd.db")), None);
}

#[test]
fn finds_newest_valid_snapshot_next_to_a_corrupt_one() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    std::fs::write(path("old.db"), SAVED).unwrap();
    std::fs::write(path("new.db"), &SAVED[..5000]).unwrap();
    std::fs::write(path("notes"), "x").unwrap();
    assert_eq!(Snapshot::newest_sibling(&path("new.db")).unwrap().path, path("old.db"));
    assert_eq!(Snapshot::newest_sibling(&path("old.db")), None);
}

/// The checksum detects corruption, not tampering, so any number in the file may be hostile.
#[test]
fn reader_never_panics_or_loops_on_corrupt_input() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("etcd.db");
    std::fs::write(&path, SAVED).unwrap();
    let file = OpenOptions::new().write(true).open(&path).unwrap();
    let mut misread = 0;
    for (at, byte) in SAVED.iter().enumerate().filter(|(_, byte)| **byte != 0) {
        for other in [0, 0xff, byte ^ 1, byte ^ 0x80] {
            file.write_all_at(&[other], at as u64).unwrap();
            if let Ok(Some(database)) = Database::open(File::open(&path).unwrap()) {
                let _ = version(&database);
                // Only the numbers in a page's header and first elements, to keep the test short.
                if at % 4096 < 80 && database.size <= SAVED.len() as u64 {
                    let _ = mvcc::scan(&database, |_| ());
                }
                misread += usize::from(revision(&database).ok() != Some(152));
            }
        }
        file.write_all_at(&[*byte], at as u64).unwrap();
    }
    assert!(misread > 100, "{misread}");
}

/// Returns the error of reading all keys from a copy of the database that has been changed.
fn scan_error(change: impl FnOnce(&mut [u8])) -> String {
    let mut database = SAVED[..SAVED.len() - 32].to_vec();
    change(&mut database);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, database).unwrap();
    let error = OpenSnapshot::at(file.path(), IfDamaged::Refuse).unwrap().scan(|_| ()).unwrap_err();
    assert_eq!(error.summary, "Corrupt snapshot");
    // The errors about a download name its origin.
    let download = Snapshot::read_copy(file.path(), "s3://b/k".as_ref()).unwrap();
    let found = download.encryption_keys().unwrap_err();
    assert_eq!((found.summary, &found.help), (error.summary, &error.help));
    assert!(found.detail.starts_with("s3://b/k is not a readable"), "{}", found.detail);
    error.detail
}

#[test]
fn pages_that_repeat_or_overlap_are_rejected() {
    const PAGE: usize = 4096;
    let branches = || (2..SAVED.len() / PAGE).filter(|page| SAVED[page * PAGE + 8] == 1);
    let first_child = |page: usize| page * PAGE + 24;
    let cycle = scan_error(|database| {
        branches().for_each(|page| database[first_child(page)] = page as u8);
    });
    assert!(cycle.ends_with("it contains invalid pages."), "{cycle}");

    let leaves = || branches().map(|page| usize::from(SAVED[first_child(page)]) * PAGE);
    let first_value_len = 16 + 12;
    let overlap = scan_error(|database| {
        leaves().for_each(|leaf| database[leaf + first_value_len] = 200);
    });
    assert!(overlap.contains("its page ") && overlap.ends_with(" is invalid."), "{overlap}");

    let reordered = scan_error(|database| {
        for start in memchr::memmem::find_iter(SAVED, b"\0\0\0\0\0\0\0\x05_") {
            database[start + 7] = 2;
        }
    });
    assert!(reordered.ends_with("its revisions are out of order."), "{reordered}");
}

#[tokio::test]
async fn snapshots_are_inspected_on_a_host() {
    let dir = tempfile::tempdir().unwrap();
    let files = [("cut", &SAVED[..5000]), ("line\nbreak", SAVED), ("it's a\\.db", SAVED)];
    let mut paths = vec!["/absent".to_owned()];
    for (name, content) in files {
        std::fs::write(dir.path().join(name), content).unwrap();
        paths.push(dir.path().join(name).display().to_string());
    }
    let connection = r#"{"name":"h","transport":"local"}"#.into();
    let hosts = quorate_transport::Hosts::default();
    let host = Host { name: "h".into(), connection };
    assert_eq!(remote::revisions(&hosts, &host, &paths).await, [None, None, None, Some(152)]);
    let local = Snapshot::read(paths[3].as_ref()).unwrap();
    let expected =
        Snapshot { name: format!("{host}:{}", paths[3]), host: Some(host.clone()), ..local };
    assert_eq!(remote::inspect(&hosts, &host, &paths[3]).await, Some(expected));
    assert_eq!(remote::inspect(&hosts, &host, &paths[1]).await, None);
    std::fs::write(&paths[3], &SAVED[..SAVED.len() - 32]).unwrap();
    let database = remote::inspect(&hosts, &host, &paths[3]).await.unwrap();
    assert_eq!((database.has_checksum, database.revision), (false, 152));
}

#[test]
fn digests_do_not_depend_on_the_size_of_the_chunks() {
    for size in [1, 31, 32, 33, 4096, SAVED.len() - 1, SAVED.len()] {
        let mut digests = Digests::new();
        SAVED.chunks(size).for_each(|chunk| digests.update(chunk));
        assert_eq!(digests.finish(), (true, sha256_hex(SAVED)), "{size}");
    }
}

/// etcd 3.6.17 saved this file without compacting a rewritten and a deleted value, which have other
/// keys. Another value quotes a prefix.
#[test]
fn only_current_values_name_encryption_keys() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, include_bytes!("testdata/encrypted.db")).unwrap();
    let keys = Snapshot::read(file.path()).unwrap().encryption_keys().unwrap();
    assert_eq!(keys.into_iter().collect::<Vec<_>>(), ["aescbc:current", "kms:vault"]);
}

/// etcd 3.6.17 saved this file after `150-keys.db` was restored with `--bump-revision=1000000000`,
/// and one more key was written. etcdctl listed 150 keys.
#[test]
fn snapshot_of_a_restored_cluster_is_readable() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, include_bytes!("testdata/restored.db")).unwrap();
    let mut keys = Vec::new();
    let snapshot = OpenSnapshot::at(file.path(), IfDamaged::Refuse).unwrap();
    snapshot.scan(|revision| keys.push(revision.key.to_vec())).unwrap();
    assert_eq!(keys.len(), 150);
    assert_eq!(keys.last().unwrap(), b"after-restore");
    assert_eq!(Snapshot::read(file.path()).unwrap().revision, 1_000_000_153);
}

/// Returns the revisions that are salvaged from a file, and the description of its damage.
fn salvaged(content: &[u8]) -> Result<(Vec<u64>, String), Diagnostic> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    let snapshot = OpenSnapshot::at(file.path(), IfDamaged::Salvage)?;
    let mut numbers = Vec::new();
    snapshot.scan(|revision| numbers.push(revision.number))?;
    Ok((numbers, snapshot.damage.map(|damage| damage.detail).unwrap_or_default()))
}

#[test]
fn zeroed_page_loses_only_its_own_revisions_and_is_named() {
    const PAGE: usize = 4096;
    let database = &SAVED[..SAVED.len() - 32];
    let (all, damage) = salvaged(database).unwrap();
    assert_eq!((&all, &*damage), (&Vec::from_iter(2..=152), ""));
    let mut pages_with_losses = 0;
    for (number, page) in database.chunks(PAGE).enumerate() {
        let mut damaged = database.to_vec();
        damaged[number * PAGE..][..PAGE].fill(0);
        let (left, damage) = salvaged(&damaged).unwrap();
        assert!(left.is_sorted_by(|first, next| first < next), "page {number}");
        for lost in all.iter().filter(|revision| !left.contains(revision)) {
            let id = [&lost.to_be_bytes()[..], b"_"].concat();
            let is_leaf_with_it = page[8] == 2 && memchr::memmem::find(page, &id).is_some();
            // Without the newer meta page, the database is as it was one transaction earlier.
            assert!(is_leaf_with_it || number < 2, "page {number} has lost revision {lost}");
        }
        if left != all && number >= 2 {
            assert!(damage.contains(&format!("Page {number} led to the writes")), "{damage}");
            pages_with_losses += 1;
        }
    }
    assert!(pages_with_losses > 0);
}

#[test]
fn truncated_or_altered_file_is_salvaged_and_reported() {
    let mut flipped = SAVED.to_vec();
    *flipped.last_mut().unwrap() ^= 1;
    let (left, damage) = salvaged(&flipped).unwrap();
    assert!(left.len() == 151 && damage.ends_with("does not match its checksum."), "{damage}");
    let (left, damage) = salvaged(&SAVED[..SAVED.len() - 10_000]).unwrap();
    assert!(!left.is_empty() && damage.contains("is truncated"), "{damage}");
    assert!(salvaged(&SAVED[..5000]).unwrap_err().detail.ends_with("No key in it is readable."));
}

#[test]
fn salvage_never_panics_or_loops_on_corrupt_input() {
    let database = &SAVED[..SAVED.len() - 32];
    for at in (0..database.len()).filter(|at| at % 4096 < 80 && database[*at] != 0) {
        for other in [0, 0xff, database[at] ^ 1] {
            let mut damaged = database.to_vec();
            damaged[at] = other;
            if let Ok((left, _)) = salvaged(&damaged) {
                assert!(left.is_sorted(), "{other} at {at}");
            }
        }
    }
}
