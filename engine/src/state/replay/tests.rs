use super::super::atomic_file::Files;
use super::super::disk::OsDisk;
use super::super::journal::Journal;
use super::*;

fn read(text: &[u8]) -> Result<Replay, StoreError> {
    replay(text, Path::new("journal"))
}

fn gone(name: &str) -> Entry {
    Entry::Gone { addr: format!("host_file.{name}").parse().unwrap() }
}

fn journal(batches: &[&[Entry]]) -> Vec<u8> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("journal");
    let files = Files(std::sync::Arc::new(OsDisk));
    let mut journal = Journal::begin(&files, &path, "l", 3, "r").unwrap();
    batches.iter().for_each(|batch| journal.append(batch).unwrap());
    std::fs::read(path).unwrap()
}

/// Returns a journal with a header and batches of one, three and two entries.
fn sample() -> Vec<u8> {
    let [a, b, c, d, e, f] = ["a", "b", "c", "d", "e", "f"].map(gone);
    journal(&[&[a], &[b, c, d], &[e, f]])
}

fn lines(text: &[u8]) -> Vec<&[u8]> {
    text.split_inclusive(|byte| *byte == b'\n').collect()
}

/// Returns the number of entries that are read.
fn count(text: &[u8]) -> Result<usize, String> {
    read(text).map(|replay| replay.entries.len()).map_err(|error| error.to_string())
}

fn assert_damaged(text: &[u8], valid: usize, about: &str) {
    match read(text) {
        Err(StoreError::DamagedJournal { valid_lines: found, reason, .. }) => {
            assert_eq!(found, valid, "{about}: {reason}");
        }
        other => panic!("{about}: {other:?}"),
    }
}

#[test]
fn truncated_tail_is_ignored() {
    let all = sample();
    let ends: Vec<usize> = (1..=all.len()).filter(|end| all[end - 1] == b'\n').collect();
    for cut in ends[0]..all.len() {
        let whole = ends.iter().filter(|end| **end <= cut).count();
        assert_eq!(count(&all[..cut]), Ok(whole - 1), "cut at {cut}");
    }
}

#[test]
fn a_journal_without_its_header_is_damaged() {
    let all = sample();
    let header = all.iter().position(|byte| *byte == b'\n').unwrap();
    for cut in 0..=header {
        assert_damaged(&all[..cut], 0, "cut in the header");
    }
    assert_damaged(&all[header + 1..], 0, "no header");
}

#[test]
fn zeroed_sectors_in_last_batch_are_tolerated() {
    let all = sample();
    let before: usize = lines(&all)[..5].iter().map(|line| line.len()).sum();
    for from in before..all.len() {
        for length in [1, 20, 64, 512] {
            let mut text = all.clone();
            let to = (from + length).min(text.len());
            text[from..to].fill(0);
            assert!(count(&text).is_ok_and(|count| (4..6).contains(&count)), "{from} {length}");
        }
    }
}

#[test]
fn zeroed_sectors_in_earlier_batches_are_corruption() {
    let all = sample();
    let end: usize = lines(&all)[..5].iter().map(|line| line.len()).sum();
    for from in 0..end {
        for length in [1, 20, 64] {
            let mut text = all.clone();
            text[from..(from + length).min(end)].fill(0);
            let found = lines(&all[..from]).iter().filter(|line| line.ends_with(b"\n")).count();
            assert_damaged(&text, found, &format!("zeros at {from}, {length}"));
        }
    }
}

#[test]
fn every_bit_flip_is_detected() {
    let all = sample();
    for at in 0..all.len() {
        for bits in [0x01, 0x10, 0x80] {
            let mut text = all.clone();
            text[at] ^= bits;
            let valid = lines(&all[..at]).iter().filter(|line| line.ends_with(b"\n")).count();
            match at + 1 == all.len() {
                // Without its newline, the last line looks like a torn write.
                true => assert_eq!(count(&text), Ok(5)),
                false => assert_damaged(&text, valid, &format!("byte {at} ^ {bits:#x}")),
            }
        }
    }
}

#[test]
fn reordered_duplicated_and_missing_lines_are_detected() {
    let all = sample();
    let lines = lines(&all);
    for first in 0..lines.len() {
        for second in first + 1..lines.len() {
            let mut swapped = lines.clone();
            swapped.swap(first, second);
            assert_damaged(&swapped.concat(), first, &format!("{first} and {second} swapped"));
        }
        let mut twice = lines.clone();
        twice.insert(first, lines[first]);
        assert_damaged(&twice.concat(), first + 1, &format!("{first} twice"));
        let mut without = lines.clone();
        without.remove(first);
        if first + 1 < lines.len() {
            assert_damaged(&without.concat(), first, &format!("{first} missing"));
        }
    }
}

#[test]
fn inserted_text_is_detected_at_any_position() {
    let all = sample();
    let lines = lines(&all);
    let other = journal(&[&[gone("x"), gone("y")]]);
    for foreign in [
        &b"nonsense\n"[..],
        b"\n",
        b"\xff\xfe\n",
        b"{\"version\": 2}\n",
        b"00000000 2.2 {}\n",
        b"00000000 99999999999999999999999.2 {}\n",
        b"<<<<<<< HEAD\n",
        &other,
    ] {
        for at in 0..=lines.len() {
            let text = [&lines[..at].concat(), foreign, &lines[at..].concat()].concat();
            let own = usize::from(foreign == other && at == 0) * 3;
            assert_damaged(
                &text,
                at + own,
                &format!("{:?} at {at}", String::from_utf8_lossy(foreign)),
            );
        }
        if foreign != other {
            assert_damaged(foreign, 0, "alone");
        }
    }
}

#[test]
fn garbage_input_is_detected() {
    for (about, text) in [
        ("nothing", vec![]),
        ("zeros", vec![0; 4096]),
        ("ones", vec![0xff; 4096]),
        ("huge, one line", vec![b'x'; 20_000_000]),
        ("huge, all lines", vec![b'\n'; 2_000_000]),
        ("deep", vec![b'['; 1_000_000]),
    ] {
        assert_damaged(&text, 0, about);
    }
    let mut huge_end = sample();
    huge_end.extend(vec![0; 20_000_000]);
    assert_eq!(count(&huge_end), Ok(6), "a file that was extended but not written");
}

#[test]
fn newer_version_is_reported() {
    let header = r#"1.1 {"kind":"later","version":9,"form":"another"}"#;
    let text = format!("{} {header}\n", checksum(header));
    assert!(matches!(read(text.as_bytes()), Err(StoreError::Newer { version: 9, .. })));
}

/// The format of a version is frozen, so that an interrupted run can be resumed after an upgrade.
#[test]
fn journal_format_is_stable() {
    let lines = [
        r#"1.1 {"kind":"header","version":4,"lineage":"l","serial":3,"run":"r"}"#,
        r#"2.2 {"kind":"began","address":"host_file.a","object":{"status":"creating","schema_version":1,"attributes":{"path":"/a"},"depends_on":["pki_ca.a"]},"work":{"since":"2026-01-01T00:00:00Z","steps":[],"begun":0,"done":0},"deposes":7}"#,
        r#"2.3 {"kind":"moved","from":"host_file.a","to":"host_file.b[\"c\"]"}"#,
        r#"2.4 {"kind":"outputs","outputs":{"o":{"sensitive":false,"record":{"attributes":{"type":"string","value":"a"}}}}}"#,
    ];
    let text: String = lines.iter().map(|line| format!("{} {line}\n", checksum(line))).collect();
    let read = read(text.as_bytes()).unwrap();
    assert_eq!(read.entries.len(), 3);
    assert_eq!(String::from_utf8(journal(&[&read.entries[..]])).unwrap(), text);
}
