//! Re-encrypts and signs the kept copies again, after the recipients or the signing key have
//! changed.
//!
//! The earlier copies have the keys to earlier snapshots. They must stay usable for those who are
//! recipients now, and stop being readable for those who are not.

use std::collections::BTreeSet;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::{LockedState, Signing, State};
use quorate_engine::world::join_all;
use quorate_operations::state_copies::search::verified_copies;
use quorate_operations::state_copies::{StateCopy, Storage};

use super::{Copying, connected, hosts_of, local_storage};
use crate::keys::identity::Keyring;
use crate::keys::local_key;
use crate::keys::recipients::resealed;
use crate::process::context::{Context, Stop};

/// The keys before and after a change of the recipients.
pub struct Resealing {
    /// Decrypts for the old recipients, and encrypts for the new ones.
    ring: Keyring,
    /// Verifies the kept copies.
    old: Signing,
    /// Signs them.
    new: Signing,
}

impl Resealing {
    /// Returns the keys once the state itself is resealed, and gives a local state a new signing
    /// key. `old` is from before that. Returns `None` if no new signature can be made.
    pub fn after_reseal(
        context: &mut Context,
        locked: &LockedState,
        ring: Keyring,
        old: Result<Signing, Diagnostic>,
    ) -> Option<Resealing> {
        // A damaged key file verifies nothing, and is replaced like any other.
        let old = old.unwrap_or(Signing::Off);
        if locked.is_remote() {
            return Some(Resealing { ring, old, new: locked.signing().clone() });
        }
        match local_key::replace(context, &ring) {
            Ok(new) => Some(Resealing { ring, old, new: new? }),
            Err(Stop::Failed(error)) => {
                context.diagnostics.push(error.as_warning());
                None
            }
            Err(_) => None,
        }
    }

    /// Reseals the kept copies, and adds one of the state, over connections of its own.
    pub fn keep(&self, context: &mut Context, locked: &LockedState) {
        let hosts = hosts_of(locked.state());
        connected(context, async |context, world| {
            let copying = Copying { world, locked, hosts: &hosts, skipped: &[] };
            self.reseal_all(context, &copying).await;
            let written = copying.put(context).await;
            copying.upload(context, &written).await;
        });
    }

    /// Reseals the copies on the hosts and on this computer. The snapshot job uploads them again.
    pub async fn reseal_all(&self, context: &mut Context, copying: &Copying<'_>) {
        let state = copying.locked.state();
        let hosts = copying.hosts.iter().map(|host| Storage::Host(copying.world, host.clone()));
        let places: Vec<_> = hosts.chain(local_storage(&context.environment)).collect();
        let results = join_all(places.iter().map(|place| self.reseal_in(place, state))).await;
        for (place, result) in places.iter().zip(results) {
            if let Err(error) = result {
                context.diagnostics.push(not_resealed(place, &error));
            }
        }
    }

    async fn reseal_in(&self, place: &Storage<'_>, current: &State) -> Result<(), Diagnostic> {
        for copy in verified_copies(place, &self.old).await? {
            // Whoever had the old key could have signed a copy that outranks the state's own, and
            // the new key must not vouch for it.
            let name = copy.name();
            if name.lineage != current.lineage || name.serial >= current.serial {
                continue;
            }
            if let Some(copy) = self.resealed(&copy) {
                place.write(&copy).await?;
            }
        }
        Ok(())
    }

    /// Returns `None` for a copy that is encrypted for others. Nothing can be done about it.
    fn resealed(&self, copy: &StateCopy) -> Option<StateCopy> {
        let state = copy.open(|sealed| self.ring.unseal(sealed)).ok()?;
        let state = resealed(&self.ring, &state).ok()?.state;
        let recipients = BTreeSet::from_iter(self.ring.recipients());
        copy.resealed(&state, recipients, &self.new).ok()
    }
}

fn not_resealed(place: &Storage<'_>, cause: &Diagnostic) -> Diagnostic {
    let detail = format!(
        "The earlier copies of the state in {place} keep their old recipients and their old \
         signature. {}",
        cause.detail
    );
    let help = help!(
        "`{}` asks before it uses such a copy. Delete them there if the old recipients must not \
         read them.",
        Quorate::StateRecover
    );
    Diagnostic::warning("Copies of the state not resealed", detail).help(help)
}
