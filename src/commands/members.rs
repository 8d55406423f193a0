//! Finds the etcd members that a command works on, in the state or in its arguments.

use quorate_engine::advice::{Argument, Help, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use quorate_operations::health::status::MemberHost;
use quorate_transport::connection::{Connection, Transport};

use crate::process::context::Stop;
use crate::registry::registry;

/// What a command that needs etcd says about directory hosts.
pub const FILES_ONLY: &str = "These hosts are local directories, so no etcd is running.\n\
                         To see a real cluster on this machine, run ./quickstart in Quorate's repository.";

/// Returns the etcd members in the state.
pub fn members(state: &State) -> Vec<Value> {
    let registry = registry();
    let objects = state.cluster_objects(&registry).into_iter();
    let members = objects.filter(|object| registry.membership(&object.addr).is_some());
    members.map(|member| member.attrs).collect()
}

/// The advice for a command that finds an empty state.
pub fn where_the_state_is() -> Help {
    help!(
        "Run the command where the cluster was applied. If that state is lost, run `{}`.",
        Quorate::StateRecover
    )
}

/// Returns the hosts of all members in the state.
pub fn member_hosts(state: &State) -> Result<Vec<MemberHost>, Stop> {
    let hosts = MemberHost::all(state, &registry());
    if hosts.is_empty() {
        let diagnostic =
            Diagnostic::error("No members found", "The state contains no etcd members.");
        let help = help!(
            "{} If Quorate has never managed the cluster, start from a host that runs a \
             member:\n  {}\n  {}",
            where_the_state_is(),
            Quorate::Status.with(Argument::Host("root@10.0.0.6".into())),
            Quorate::Adopt.with("root@10.0.0.6")
        );
        return Err(diagnostic.help(help).into());
    }
    Ok(hosts)
}

/// Like [`member_hosts`], for a command that needs etcd itself, which no directory host runs.
pub fn real_member_hosts(state: &State) -> Result<Vec<MemberHost>, Stop> {
    let mut hosts = member_hosts(state)?;
    hosts.retain(|host| !host.is_on_directory_host);
    if hosts.is_empty() {
        return Err(Diagnostic::error("No cluster is running", FILES_ONLY).into());
    }
    Ok(hosts)
}

/// Builds a host from an SSH destination, `[USER@]ADDRESS`.
pub fn ssh_host(name: &str) -> Host {
    let (user, address) = match name.rsplit_once('@') {
        Some((user, address)) => (Some(user.to_owned()), address),
        None => (None, name),
    };
    let connection = Connection {
        name: address.to_owned(),
        transport: Transport::Ssh,
        address: Some(address.to_owned()),
        port: None,
        sudo: user.as_deref() != Some("root"),
        user,
        root: None,
        config_file: None,
    };
    connection.host()
}
