//! Reads the copies from every place that may have one.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::diag::Diagnostic;
use quorate_engine::state::Signing;
use quorate_engine::value::Text;
use quorate_engine::world::join_all;

use super::format::StateCopy;
use super::storage::{Listed, MAX_FILE, Storage};

/// The limits on what is read from one place, whose writer could otherwise make a search endless.
const MAX_READS: usize = 1000;
const MAX_BYTES: u64 = 256 << 20;

/// A copy, and where it is.
#[derive(Clone, Debug)]
pub struct Found {
    /// The copy.
    pub copy: StateCopy,
    /// The places that have it.
    pub sources: Vec<String>,
    /// True if the repository's key has signed it.
    pub is_verified: bool,
    /// True if only the operator's computer has it, and it was made for none of the configured
    /// hosts. A copied directory shares its key with the original, so this may be another cluster.
    pub is_of_other_hosts: bool,
}

/// The result of a search.
#[derive(Debug, Default)]
pub struct Search {
    /// The distinct copies.
    pub found: Vec<Found>,
    /// The places that could not be read completely, each with the reason.
    pub unread: Vec<(String, Diagnostic)>,
    /// The files that are not copies, each as a sentence.
    pub rejected: Vec<String>,
}

/// The files of one place.
#[derive(Default)]
struct Contents {
    copies: Vec<StateCopy>,
    rejected: Vec<String>,
    error: Option<Diagnostic>,
}

impl Search {
    /// Reads all places at once. `hosts` are the addresses of the configured members.
    pub async fn of(places: &[Storage<'_>], verifier: &Signing, hosts: &BTreeSet<Text>) -> Search {
        let all = join_all(places.iter().map(|place| Contents::of(place, verifier))).await;
        let mut search = Search::default();
        let mut by_id = BTreeMap::new();
        for (place, contents) in places.iter().zip(all) {
            search.rejected.extend(contents.rejected);
            search.unread.extend(contents.error.map(|error| (place.to_string(), error)));
            let is_shared = matches!(place, Storage::Directory(_));
            for copy in contents.copies {
                let is_verified = copy.is_signed_by(verifier);
                let is_of_these_hosts = !copy.hosts().is_disjoint(hosts);
                // The user's other clusters have their copies in the same directory.
                if is_shared && !is_verified && !is_of_these_hosts {
                    continue;
                }
                let is_of_other_hosts = is_shared && !is_of_these_hosts && copy.hosts() != hosts;
                let found = by_id.entry(copy.id()).or_insert(Found {
                    copy,
                    sources: Vec::new(),
                    is_verified,
                    is_of_other_hosts,
                });
                found.is_of_other_hosts &= is_of_other_hosts;
                found.sources.push(place.to_string());
            }
        }
        search.found = by_id.into_values().collect();
        search
    }
}

/// Returns the copies in one place that a key of `verifier` has signed.
///
/// # Errors
/// Fails if the place cannot be read completely.
pub async fn verified_copies(
    place: &Storage<'_>,
    verifier: &Signing,
) -> Result<Vec<StateCopy>, Diagnostic> {
    let mut contents = Contents::default();
    contents.read(place, verifier).await?;
    contents.copies.retain(|copy| copy.is_signed_by(verifier));
    Ok(contents.copies)
}

impl Contents {
    async fn of(place: &Storage<'_>, verifier: &Signing) -> Contents {
        let mut contents = Contents::default();
        contents.error = contents.read(place, verifier).await.err();
        contents
    }

    /// Reads the files from the highest serial down. A bucket has one for every change of the
    /// state, so those that a verified copy replaces are skipped there.
    async fn read(&mut self, place: &Storage<'_>, verifier: &Signing) -> Result<(), Diagnostic> {
        let mut listed = place.list().await?;
        listed.sort_by_key(|file| std::cmp::Reverse(file.name.serial));
        let mut verified_series = BTreeSet::new();
        let mut reads = 0;
        let mut bytes = 0;
        for Listed { name, size } in listed {
            if verified_series.contains(&name.series) {
                continue;
            }
            reads += 1;
            if reads > MAX_READS || bytes > MAX_BYTES {
                return Err(too_many(place));
            }
            if size == 0 || size > MAX_FILE {
                self.rejected
                    .push(format!("{name} in {place} cannot be a copy: it has {size} bytes."));
                continue;
            }
            let text = place.read(&name).await?;
            bytes += text.len() as u64;
            match StateCopy::parse(&name, text) {
                Ok(copy) => {
                    if matches!(place, Storage::Bucket(..)) && copy.is_signed_by(verifier) {
                        verified_series.insert(name.series);
                    }
                    self.copies.push(copy);
                }
                Err(why) => self.rejected.push(format!("{name} in {place} {why}.")),
            }
        }
        Ok(())
    }
}

fn too_many(place: &Storage<'_>) -> Diagnostic {
    let detail = format!(
        "{place} has more than {MAX_READS} copies or {} MiB of them. The rest was not read.",
        MAX_BYTES >> 20
    );
    Diagnostic::external("Too many copies of the state", detail)
        .help("Check who can write there, and delete the files that are not yours.")
}
