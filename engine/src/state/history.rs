//! The audit trail: the commands that changed a state, and the certificates that they issued.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{State, Stored};
use crate::addr::InstanceAddr;

/// One command that changed the state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRecord {
    /// The ID of the run, which is also in the journals of its hosts.
    pub id: String,
    /// The start time, in RFC 3339.
    pub time: String,
    /// The operator, as the machine that ran the command reports it.
    pub who: String,
    /// The command, such as `state reseal`.
    pub operation: String,
    /// All arguments, without the values of variables.
    pub command: String,
    /// The Git commit of the working directory, with `-dirty` if tracked files were modified.
    pub commit: Option<String>,
    /// The SHA-256 of the plan file, or of the plan if it was not saved.
    pub plan: Option<String>,
    /// The recipients in the `seal` block, if the command may have encrypted a secret.
    pub recipients: Option<BTreeSet<String>>,
    /// The exit status. `None` if the command is running or was killed.
    pub exit_status: Option<u8>,
}

/// A certificate that was issued or imported. The record outlives its object, as the key may.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IssuedCertificate {
    /// The client's name, or the address of the object.
    pub name: String,
    /// The expiry time, in RFC 3339.
    pub not_after: String,
    /// The serial number, in lower-case hex.
    pub serial: String,
}

impl IssuedCertificate {
    /// Returns the certificate of an object on a host that has a `serial` and a `not_after`.
    pub fn of(addr: &InstanceAddr, object: &Stored) -> Option<IssuedCertificate> {
        let attrs = Some(object.record.attributes()).filter(|of| of.get("host").is_some())?;
        let text = |name| Some(attrs.get(name)?.as_str()?.to_owned());
        let (serial, not_after) = (text("serial")?, text("not_after")?);
        Some(IssuedCertificate { name: addr.instance().to_string(), not_after, serial })
    }
}

impl State {
    /// Keeps the audit trail of the state that this one replaces.
    pub(super) fn inherit_history(&mut self, previous: &State) {
        let known = BTreeSet::from_iter(previous.history.iter().map(|run| &run.id));
        self.history.retain(|run| !known.contains(&run.id));
        self.history.splice(0..0, previous.history.iter().cloned());
        self.certificates.extend(previous.certificates.iter().cloned());
    }
}
