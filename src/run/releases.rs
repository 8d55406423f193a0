//! Connects the store of releases to the user's cache directory and terminal.

use std::sync::{Mutex, PoisonError};

use quorate_engine::diag::{Diagnostic, Fault};
use quorate_engine::world::activity::Activity;
use quorate_providers::downloads::{
    DownloadEvent, LOCK_FILE, LockedReleaseData, Product, ReleaseStore,
};

use crate::process::environment::Environment;
use crate::trust;
use crate::view::meter::Ticker;
use crate::view::stderr::print_line;
use crate::wording::text::clean;

/// Returns the store of releases. It reports downloads on standard error.
pub fn store(environment: &Environment) -> ReleaseStore {
    let cache = environment.cache_home().map(|home| home.join("quorate"));
    let ticker = Mutex::<Ticker>::default();
    let report = move |event: DownloadEvent<'_>| {
        report(&mut ticker.lock().unwrap_or_else(PoisonError::into_inner), event);
    };
    let environment = environment.clone();
    let permit = move |product, mirror: &str| check_mirror(&environment, product, mirror);
    ReleaseStore::new(cache, Box::new(permit), Box::new(report))
}

/// Returns the releases in the lock file, for the commands that review a configuration. For them, a
/// mirror without a grant is a verdict on the configuration.
pub fn locked(environment: &Environment) -> [LockedReleaseData; Product::ALL.len()] {
    let environment = environment.clone();
    let permit = move |product, mirror: &str| {
        let checked = check_mirror(&environment, product, mirror);
        checked.map_err(|error| Diagnostic { fault: Fault::User, ..error })
    };
    Product::ALL.map(|product| LockedReleaseData::new(product, Box::new(permit.clone())))
}

fn check_mirror(
    environment: &Environment,
    product: Product,
    mirror: &str,
) -> Result<(), Diagnostic> {
    trust::check(environment, product.mirror_input(), [mirror])
}

fn report(ticker: &mut Ticker, event: DownloadEvent<'_>) {
    match event {
        DownloadEvent::Started(location) => print_line(format!("Fetching {}...", clean(location))),
        DownloadEvent::Received(done, total) => {
            ticker.show(Activity::transfer("downloading", done, total))
        }
        DownloadEvent::Ended => *ticker = Ticker::default(),
        DownloadEvent::Locked(name) => {
            print_line(format!("Recorded the checksums of {name} in {LOCK_FILE}. Commit it."));
        }
    }
}
