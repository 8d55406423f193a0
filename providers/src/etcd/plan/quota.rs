//! Refuses a space quota that the data already exceeds. The member would start and look healthy,
//! but the first write would raise NOSPACE, and the whole cluster would reject writes.

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::quorum::ObservedMember;

use super::{MemberPlan, Prior};
use crate::etcd::runner::Flags;
use crate::etcd_api::alarm::DEFAULT_QUOTA;

/// The flag that limits the size of the database, in bytes.
pub const FLAG: &str = "quota-backend-bytes";

/// Returns the quota in bytes. 0 selects the default, and a negative value disables the quota.
fn parse(value: Option<&str>) -> u64 {
    match value.map_or(Ok(0), str::parse) {
        Ok(0) => DEFAULT_QUOTA,
        Ok(bytes) => bytes,
        Err(_) => u64::MAX,
    }
}

impl MemberPlan<'_> {
    fn quota(&self) -> u64 {
        parse(self.member.flags().iter().find(|flag| flag.name == FLAG).map(|flag| &*flag.value))
    }

    /// Refuses to lower the quota below the member's database. A full member can still restart.
    pub(super) fn check_database_fits_quota(&self, prior: &Prior<'_>) -> Result<(), Refusal> {
        let Some(view) = self.request.member.and_then(ObservedMember::view) else { return Ok(()) };
        let Some(current_flags) = self.runner.known_flags(prior.object) else { return Ok(()) };
        let size = view.db_size;
        let quota = self.quota();
        let is_lowered = quota < parse(current_flags.get(FLAG).map(String::as_str));
        if !is_lowered || size < quota {
            return Ok(());
        }
        let name = &self.member.name;
        let detail = format!(
            "The database of {name} has {size} bytes, but its quota would be lowered to {quota} \
             bytes, so the cluster would reject all writes. Nothing was changed."
        );
        let help = help!(
            "Keep the current `{FLAG}` in `extra_args`. To lower it, first run `{}` to free the \
             space of old revisions.",
            Quorate::Defrag
        );
        Err(Diagnostic::error("Database exceeds the space quota", detail).help(help).into())
    }
}

/// Refuses to restore a snapshot of `size` bytes that exceeds the quota of a member.
pub fn check_snapshot(name: &str, flags: &Flags, size: u64) -> Result<(), Diagnostic> {
    let quota = parse(flags.get(FLAG).map(String::as_str));
    if size < quota {
        return Ok(());
    }
    let detail = format!(
        "The snapshot has {size} bytes, but the quota of {name} is {quota} bytes, so the restored \
         cluster would reject all writes. No member was changed."
    );
    let help = help!(
        "Raise `{FLAG}` in `extra_args`, and run the restore again. Afterward, `{}` frees the \
         space of old revisions.",
        Quorate::Defrag
    );
    Err(Diagnostic::error("Snapshot exceeds the space quota", detail).help(help))
}
