//! Draws what fills a database, as tables with bars or as JSON.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;

use quorate_engine::advice::{Quorate, help};
use quorate_operations::backup::snapshot_file::OpenSnapshot;
use quorate_operations::contents::group::Group;
use quorate_operations::contents::usage::{Cause, KeyUsage, Totals, Usage};
use serde_json::{Value as Json, json};

use super::page::{Page, Tone};
use crate::review::Field;
use crate::wording::invocation::Invocation;
use crate::wording::text::count;

/// The number of groups in a table. One more row has the rest.
const MAX_ROWS: usize = 10;
/// The number of keys in each list. JSON has more.
const MAX_KEYS: usize = 5;
const BAR_WIDTH: usize = 16;
/// The width of a column of numbers, with the gap before it.
const NUMBER_WIDTH: usize = 10;
/// The limits for the column of names, which takes the width that the others leave.
const MIN_NAME_WIDTH: usize = 20;
const MAX_NAME_WIDTH: usize = 50;
const LIVE: &str = "█";
const OLD: &str = "░";

/// Returns the name and the revision of a snapshot.
pub fn describe(snapshot: &OpenSnapshot) -> String {
    format!("{}, at revision {}", snapshot.name, snapshot.revision)
}

/// Returns `secrets in shop`, `nodes` or `/app/`.
pub fn group_name(group: &Group) -> String {
    match group {
        Group::Kubernetes { namespace: Some(namespace), resource } => {
            format!("{resource} in {namespace}")
        }
        Group::Kubernetes { namespace: None, resource } => resource.clone(),
        Group::Prefix(prefix) if prefix.is_empty() => "(no prefix)".to_owned(),
        Group::Prefix(prefix) => prefix.clone(),
    }
}

/// Writes the tables of resources, namespaces and prefixes, and the lists of keys.
pub fn write_tables(page: &mut Page<'_>, usage: &Usage) -> io::Result<()> {
    let mut resources: BTreeMap<String, Totals> = BTreeMap::new();
    let mut namespaces: BTreeMap<String, Totals> = BTreeMap::new();
    let mut prefixes = BTreeMap::new();
    for (group, totals) in &usage.groups {
        let Group::Kubernetes { namespace, resource } = group else {
            prefixes.insert(group_name(group), *totals);
            continue;
        };
        let namespace = namespace.as_deref().unwrap_or("(cluster-scoped)");
        *resources.entry(resource.clone()).or_default() += *totals;
        *namespaces.entry(namespace.to_owned()).or_default() += *totals;
    }
    let whole = usage.total.bytes();
    write_table(page, "RESOURCE", resources, whole)?;
    write_table(page, "NAMESPACE", namespaces, whole)?;
    write_table(page, "PREFIX", prefixes, whole)?;
    write_keys(page, ["LARGEST KEYS", "", "LIVE"], &usage.largest, |totals| {
        [String::new(), bytes(totals.live_bytes)]
    })?;
    write_keys(page, ["MOST REWRITTEN KEYS", "REVISIONS", "OLD"], &usage.most_rewritten, |totals| {
        [totals.old_revisions.to_string(), bytes(totals.old_bytes)]
    })
}

/// Writes the largest groups. A full bar stands for `whole` bytes.
fn write_table(
    page: &mut Page<'_>,
    title: &str,
    groups: BTreeMap<String, Totals>,
    whole: u64,
) -> io::Result<()> {
    if groups.is_empty() {
        return Ok(());
    }
    let mut rows: Vec<(String, Totals)> = groups.into_iter().collect();
    rows.sort_by_key(|(_, totals)| Reverse(totals.bytes()));
    if rows.len() > MAX_ROWS + 1 {
        let name = format!("({} more)", rows.len() - MAX_ROWS);
        let mut rest = Totals::default();
        rows.drain(MAX_ROWS..).for_each(|(_, totals)| rest += totals);
        rows.push((name, rest));
    }
    let width = name_width(page);
    page.line_after_gap(page.paint(Tone::Bold, row(title, width, &["KEYS", "LIVE", "OLD"])))?;
    for (name, totals) in rows {
        let cells: [&str; 3] =
            [&totals.keys.to_string(), &bytes(totals.live_bytes), &bytes(totals.old_bytes)];
        let line = format!("{}  {}", row(&name, width, &cells), bar(&totals, whole));
        page.line(line.trim_end())?;
    }
    Ok(())
}

fn write_keys(
    page: &mut Page<'_>,
    [title, columns @ ..]: [&str; 3],
    keys: &[KeyUsage],
    cells: impl Fn(&Totals) -> [String; 2],
) -> io::Result<()> {
    if keys.is_empty() {
        return Ok(());
    }
    let width = name_width(page) + NUMBER_WIDTH + BAR_WIDTH;
    page.line_after_gap(page.paint(Tone::Bold, row(title, width, &columns)))?;
    for KeyUsage { key, totals } in keys.iter().take(MAX_KEYS) {
        let [first, second] = cells(totals);
        page.line(row(key, width, &[&first, &second]))?;
    }
    Ok(())
}

fn name_width(page: &Page<'_>) -> usize {
    let others = 3 * NUMBER_WIDTH + 2 + BAR_WIDTH;
    page.options.width.saturating_sub(others).clamp(MIN_NAME_WIDTH, MAX_NAME_WIDTH)
}

fn row(name: &str, width: usize, cells: &[&str]) -> String {
    let cells: String = cells.iter().map(|cell| format!("{cell:>NUMBER_WIDTH$}")).collect();
    format!("{:width$}{cells}", shortened(name, width))
}

/// Cuts the middle out of a long name, because keys differ at both ends.
fn shortened(name: &str, width: usize) -> String {
    let length = name.chars().count();
    if length <= width {
        return name.to_owned();
    }
    let start: String = name.chars().take(width / 2).collect();
    let end: String = name.chars().skip(length - (width - width / 2 - 1)).collect();
    format!("{start}…{end}")
}

fn bar(totals: &Totals, whole: u64) -> String {
    let cells = |part: u64| (part as f64 / whole.max(1) as f64 * BAR_WIDTH as f64).round() as usize;
    let live = cells(totals.live_bytes);
    LIVE.repeat(live) + &OLD.repeat(cells(totals.bytes()).saturating_sub(live))
}

/// Formats a size with a unit that suits it, because keys range from bytes to gigabytes.
fn bytes(number: u64) -> String {
    match number {
        ..1_000 => format!("{number} B"),
        1_000..1_000_000 => format!("{:.1} kB", number as f64 / 1e3),
        1_000_000..1_000_000_000 => format!("{:.1} MB", number as f64 / 1e6),
        _ => format!("{:.2} GB", number as f64 / 1e9),
    }
}

/// Returns the totals, what takes the most space, and how to free it.
pub fn summary(snapshot: &OpenSnapshot, usage: &Usage, invocation: &Invocation) -> Vec<Field> {
    let Totals { keys, live_bytes, old_revisions, old_bytes } = usage.total;
    let live = format!("{} in {} {LIVE}", bytes(live_bytes), count(keys as usize, "key"));
    let revisions = count(old_revisions as usize, "revision");
    let mut fields = vec![
        ("Snapshot", vec![describe(snapshot)]),
        (
            "Size",
            vec![format!("{}, of which {} is free", bytes(usage.size), bytes(usage.free_bytes))],
        ),
        ("Live", vec![live]),
        ("Old", vec![format!("{} in {revisions} {OLD}", bytes(old_bytes))]),
    ];
    fields.extend(advice(usage, invocation));
    fields
}

fn advice(usage: &Usage, invocation: &Invocation) -> [Field; 2] {
    let largest = |measure: fn(&Totals) -> u64| {
        let group = usage.groups.iter().max_by_key(|(_, totals)| measure(totals));
        group.map_or_else(String::new, |(group, totals)| {
            let name = shortened(&group_name(group), MAX_NAME_WIDTH);
            format!(", led by {name} with {}", bytes(measure(totals)))
        })
    };
    let (cause, remedy) = match usage.cause() {
        Cause::FreePages => {
            ("Free pages".to_owned(), help!("Run `{}`.", Quorate::Defrag.with("-threshold=0")))
        }
        Cause::OldRevisions => (
            format!("Old revisions{}", largest(|totals| totals.old_bytes)),
            help!(
                "Run `{}`, and then `{}`, which does both if the NOSPACE alarm is active. So that \
                 the database does not fill again, check that it is compacted regularly, and what \
                 writes the most rewritten keys.",
                Quorate::Etcdctl.with_all(["compact", "REVISION"]),
                Quorate::Defrag
            ),
        ),
        Cause::LiveKeys => (
            format!("Live keys{}", largest(|totals| totals.live_bytes)),
            help!(
                "Compaction and defragmentation cannot free live keys. Stop what creates them and \
                 delete those that you do not need, or raise `quota-backend-bytes`. With the \
                 NOSPACE alarm, raise it first, and run `{}` to allow writes again.",
                Quorate::Defrag
            ),
        ),
    };
    let remedy = invocation.text(remedy + " See docs/etcd.md#find-what-fills-the-database.");
    [("Mostly", vec![cause]), ("To shrink", vec![remedy])]
}

/// Returns the document of `snapshot show -json`.
pub fn json(snapshot: &OpenSnapshot, usage: &Usage) -> Json {
    let group = |(group, totals): (&Group, &Totals)| match group {
        Group::Kubernetes { namespace, resource } => {
            with_totals(json!({ "resource": resource, "namespace": namespace }), totals)
        }
        Group::Prefix(prefix) => with_totals(json!({ "prefix": prefix }), totals),
    };
    let keys = |keys: &[KeyUsage]| -> Json {
        keys.iter().map(|key| with_totals(json!({ "key": key.key }), &key.totals)).collect()
    };
    let mostly = match usage.cause() {
        Cause::FreePages => "free_pages",
        Cause::OldRevisions => "old_revisions",
        Cause::LiveKeys => "live_keys",
    };
    let document = json!({
        "snapshot": snapshot.name,
        "revision": snapshot.revision,
        "has_checksum": snapshot.has_checksum,
        "size": usage.size,
        "free_bytes": usage.free_bytes,
        "mostly": mostly,
        "groups": usage.groups.iter().map(group).collect::<Json>(),
        "largest_keys": keys(&usage.largest),
        "most_rewritten_keys": keys(&usage.most_rewritten),
    });
    with_totals(document, &usage.total)
}

fn with_totals(mut object: Json, totals: &Totals) -> Json {
    object["keys"] = totals.keys.into();
    object["live_bytes"] = totals.live_bytes.into();
    object["old_revisions"] = totals.old_revisions.into();
    object["old_bytes"] = totals.old_bytes.into();
    object
}
