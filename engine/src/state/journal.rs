//! Writes the journal, a write-ahead log that makes changes durable before anything depends on
//! them.
//!
//! Each line is `<checksum> <first line of its batch>.<line number> <JSON>`. The checksum is the
//! first eight hex digits of the SHA-256 of the rest. Each batch is synced once. The `replay`
//! module distinguishes a torn write from corruption.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::atomic_file::Files;
use super::disk::DiskFile;
use super::file_format::VERSION;
use super::{KnownBackup, LostHost, RunRecord, StepProgress, Stored, StoredOutput};
use crate::addr::{DeposedKey, InstanceAddr};
use crate::digest::hex;
use crate::provider::revocations::Revocation;
use crate::provider::{IssuedCertificate, RemovedCa};
use crate::quorum::ClusterId;
use crate::quorum::lineage::ClusterRecord;
use crate::value::Text;
use crate::world::Machine;

/// A journal entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", tag = "kind")]
pub enum Entry {
    /// A command makes its first change, or exits.
    Run(Box<RunRecord>),
    /// A certificate was imported, or is about to be handed out.
    Issued(IssuedCertificate),
    /// The certificates of a machine are about to leave the state.
    Revoked(Revocation),
    /// A CA is about to leave the state.
    #[serde(rename = "ca_removed")]
    CaRemoved(RemovedCa),
    /// A node has left its cluster. [`Entry::Gone`] drops this record.
    #[serde(rename = "node_removed")]
    NodeRemoved {
        /// The address of the record.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The Unix time.
        time: i64,
    },
    /// A removed CA must never be trusted again.
    #[serde(rename = "ca_forgotten")]
    CaForgotten {
        /// The SHA-256 of its certificate.
        fingerprint: String,
    },
    /// A change to an object starts. The object's status records which kind.
    Began {
        /// The address of the object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The object, as far as it is known.
        object: Box<Stored>,
        /// The steps.
        work: StepProgress,
        /// The key under which the replaced object is kept until it is destroyed.
        #[serde(skip_serializing_if = "Option::is_none")]
        deposes: Option<DeposedKey>,
    },
    /// More steps of a change start, or the change failed at this point.
    Step {
        /// The address of the object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The number of steps that started.
        begun: usize,
        /// The number of steps that succeeded.
        done: usize,
    },
    /// A change to an object finished with this result.
    Became {
        /// The address of the object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
        /// The object.
        object: Box<Stored>,
    },
    /// The object no longer exists.
    Gone {
        /// The address of the object.
        #[serde(rename = "address")]
        addr: InstanceAddr,
    },
    /// The object moved to a new address.
    Moved {
        /// The old address.
        from: InstanceAddr,
        /// The new address.
        to: InstanceAddr,
    },
    /// A host is given up. Its objects are recorded before any of them leaves the state.
    #[serde(rename = "host_lost")]
    HostLost {
        /// The address of the host.
        address: Text,
        /// The machine and its objects.
        host: LostHost,
    },
    /// The outputs of the root module.
    Outputs {
        /// All outputs.
        #[serde(with = "outputs")]
        outputs: BTreeMap<Text, StoredOutput>,
    },
    /// The version of Quorate that writes the state has applied the whole configuration.
    Converged,
    /// The machine IDs of the hosts that the objects connect to.
    Machines {
        /// All machines.
        machines: Vec<Machine>,
    },
    /// A maintenance operation, whose steps belong to no object, starts or finishes.
    Maintenance {
        /// The command, such as `defrag`.
        operation: Text,
        /// The steps and their progress, or `None` once all are done.
        work: Option<StepProgress>,
    },
    /// `snapshot verify` has restored an object in a bucket.
    #[serde(rename = "backup_known")]
    BackupKnown(KnownBackup),
    /// A cluster was bootstrapped or imported, or a restore of it begins or ends.
    Cluster(Box<ClusterRecord>),
    /// A cluster that has only an unfinished restore is destroyed, or that restore is abandoned.
    ClusterGone {
        /// The ID of the restored cluster.
        id: ClusterId,
    },
}

/// Serializes outputs in the journal, where, unlike in the state, the record is a nested object.
mod outputs {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::state::{Record, StoredOutput};
    use crate::value::Text;

    #[derive(Serialize, Deserialize)]
    struct Output {
        sensitive: bool,
        record: Record,
    }

    pub fn serialize<S: Serializer>(
        outputs: &BTreeMap<Text, StoredOutput>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_map(outputs.iter().map(|(name, output)| {
            let StoredOutput { sensitive, record } = output.clone();
            (name, Output { sensitive, record })
        }))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<Text, StoredOutput>, D::Error> {
        let outputs: BTreeMap<Text, Output> = BTreeMap::deserialize(deserializer)?;
        let stored = |Output { sensitive, record }| StoredOutput { sensitive, record };
        Ok(outputs.into_iter().map(|(name, output)| (name, stored(output))).collect())
    }
}

/// The first line of a journal. Identifies the state it applies to and the run that writes it.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename = "header")]
pub(super) struct Header {
    pub version: u64,
    pub lineage: String,
    pub serial: u64,
    pub run: String,
}

/// A journal that is being written.
#[derive(Debug)]
pub(super) struct Journal {
    file: Box<dyn DiskFile>,
    /// The number of durable bytes.
    synced_len: u64,
    lines: u64,
    /// Set after an error. The end of the file is then unknown, so no more writes are allowed.
    failed: bool,
}

impl Journal {
    /// Creates a journal for a state. The file is renamed into place only after its header is
    /// synced, so a journal without a header is corrupt.
    ///
    /// # Errors
    /// Also fails if a journal already exists, because its entries must never be overwritten.
    pub fn begin(
        files: &Files,
        path: &Path,
        lineage: &str,
        serial: u64,
        run: &str,
    ) -> io::Result<Journal> {
        let header =
            Header { version: VERSION, lineage: lineage.to_owned(), serial, run: run.to_owned() };
        let text = line(1, 1, &header)?;
        let (staged, file) = files.stage(path, text.as_bytes())?;
        files.0.rename_noclobber(&staged, path)?;
        Ok(Journal { file, synced_len: text.len() as u64, lines: 1, failed: false })
    }

    /// Returns true if an entry could not be written.
    pub fn has_failed(&self) -> bool {
        self.failed
    }

    /// Appends entries and syncs them once.
    pub fn append(&mut self, entries: &[Entry]) -> io::Result<()> {
        if self.failed {
            return Err(io::Error::other("an earlier write to the journal failed"));
        }
        let first = self.lines + 1;
        let mut text = String::new();
        for entry in entries {
            self.lines += 1;
            text.push_str(&line(first, self.lines, entry)?);
        }
        let written = self.file.append(text.as_bytes()).and_then(|()| self.file.sync());
        match written {
            Ok(()) => self.synced_len += text.len() as u64,
            Err(_) => {
                self.failed = true;
                // If this fails too, the rest of the file is read as an incomplete batch.
                let _ = self.file.truncate(self.synced_len);
            }
        }
        written
    }
}

fn line(first: u64, number: u64, line: &impl Serialize) -> io::Result<String> {
    let rest = format!("{first}.{number} {}", serde_json::to_string(line)?);
    Ok(format!("{} {rest}\n", checksum(&rest)))
}

/// Returns the checksum of a line.
pub(super) fn checksum(rest: &str) -> String {
    hex(&digest(&SHA256, rest.as_bytes()).as_ref()[..4])
}
