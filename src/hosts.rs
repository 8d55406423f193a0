//! Connects to hosts, with the login and the grants from the environment.

use std::path::Path;
use std::sync::Arc;

use quorate_providers::service_clients::ServiceClients;
use quorate_transport::Hosts;
use quorate_transport::login::Login;

use crate::files::names::WORKING_DIR;
use crate::process::context::Stop;
use crate::process::environment::Environment;
use crate::process::interrupt::{HeldLock, Interrupts, runtime};
use crate::trust;

/// Creates the host connection pool, which caches the versions and digests of their binaries.
pub fn hosts() -> Hosts {
    let cache = Path::new(WORKING_DIR).join("host-binaries.json");
    let environment: Environment = std::env::vars_os().collect();
    let hosts = Hosts::new(&cache, Arc::new(ServiceClients)).with_login(etcd_login(&environment));
    hosts.restricted(Box::new(move |to| trust::check_connection(&environment, to)))
}

/// Returns the etcd user and password from the environment, if either is set.
fn etcd_login(environment: &Environment) -> Option<Login> {
    let variable = |name| environment.get(name)?.into_string().ok();
    let user = variable("QUORATE_ETCD_USER");
    let password = variable("QUORATE_ETCD_PASSWORD");
    if user.is_none() && password.is_none() {
        return None;
    }
    Some(Login::new(user.unwrap_or("root".to_owned()), password.unwrap_or_default()))
}

/// Runs `work` with host connections and closes them afterwards, even on failure.
pub fn with_hosts<T>(
    lock: Option<HeldLock>,
    work: impl AsyncFnOnce(&Hosts, &mut Interrupts) -> Result<T, Stop>,
) -> Result<T, Stop> {
    let hosts = Arc::new(hosts());
    let (runtime, mut interrupts) = runtime(lock, hosts.clone())?;
    runtime.block_on(async {
        let outcome = work(&hosts, &mut interrupts).await;
        hosts.close().await;
        outcome
    })
}
