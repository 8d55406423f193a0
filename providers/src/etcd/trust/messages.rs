//! The messages of the rule that members trust each other.

use std::collections::BTreeSet;

use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::resource::Outcome;
use quorate_engine::value::Value;
use quorate_engine::world::Host;

use super::{Inputs, Member, trust_both, trusted_cas};
use crate::attrs;
use crate::tls::Certificate;

const WAY: &str = "If the state or its CA was lost, give the certificate and the key of the CA that the members trust as \
                   certificate_pem and private_key_pem of the `pki_ca` (the module's ca_certificate_pem and \
                   ca_private_key_pem), or `quorate state push` the backup that lies beside the state. If nobody has the key, `quorate \
                   adopt HOST` in an empty directory takes over the members without it. To exchange the \
                   CA, change certificate_authorities in three steps, and apply each: add the new name at the end, put \
                   it first, remove the old one.";

pub(super) fn not_let_in(joins: &Value, runs: &Value) -> Diagnostic {
    let [own, other] = [joins, runs].map(|member| Inputs::of(member).name().unwrap_or_default());
    let detail = format!(
        "{own} would join with certificates of a CA that {other} does not trust, and never be let in. Nothing has been touched."
    );
    exchange(detail).next(trust_both(trusted_cas(runs), trusted_cas(joins)))
}

/// Refuses certificates of a CA that a member does not trust which leaves in the same plan.
pub(super) fn not_heard(leaves: &Value, stays: &Value) -> Diagnostic {
    let own = Inputs::of(leaves).name().unwrap_or_default();
    let detail = format!(
        "{own} leaves, and does not trust the CA of the certificates that the others would get. Until it has left, they may \
         need it for a quorum. Nothing has been touched."
    );
    exchange(detail).next(trust_both(trusted_cas(leaves), trusted_cas(stays)))
}

/// Refuses a plan that exchanges a CA in one step.
pub(super) fn exchange(detail: String) -> Diagnostic {
    Diagnostic::error("The CA of a cluster would be exchanged", detail).help(WAY)
}

/// Names the certificates that the second step has missed, such as those of a host that was down.
pub(super) fn not_issued_again(late: &[&Outcome<'_>]) -> Diagnostic {
    let host = |object: &&Outcome<'_>| Some(attrs::host(object.before?).ok()?.to_string());
    let hosts: BTreeSet<String> = late.iter().filter_map(host).collect();
    let names: Vec<String> = late.iter().map(|object| object.addr.to_string()).collect();
    let detail = format!(
        "This plan takes a CA from the members while certificates of it are in use on {}: {}. Step 2 has not reached them. \
         Nothing has been touched.",
        Vec::from_iter(hosts).join(", "),
        names.join(", ")
    );
    Diagnostic::error("Certificates of the old CA are in use", detail).help(
        "Apply step 2 while all hosts answer: put the old name back at the end of certificate_authorities. Then remove \
         it.",
    )
}

pub(super) fn issuing_stage(issuer: &str) -> Diagnostic {
    let name = Certificate::from_pem(issuer).ok().and_then(|ca| ca.info().ok());
    let name = name.map_or_else(|| "the new CA".to_owned(), |info| info.subject);
    let detail = format!("Certificates are issued anew, by {name}. No member restarts for that.");
    Diagnostic::warning("Exchange of a CA, step 2 of 3", detail).help(
        "Before step 3, give every client that is not in this configuration a certificate of the new CA. \
         Step 3 is to remove the old one from certificate_authorities.",
    )
}

/// Members that stay as they were found, or whose hosts are away, know only the CAs from before.
pub(super) fn restored_with_other_cas(value: Vec<String>) -> Diagnostic {
    let detail = "The members would begin again with other CAs than they trust now. One that misses the restore would not find \
                  the others. Nothing has been touched.";
    let before = value.iter().map(|name| format!("{name:?}")).collect::<Vec<_>>().join(", ");
    Diagnostic::error("A restore keeps the CAs", detail)
        .help(format!(
            "Put certificate_authorities = [{before}] back, restore, and change them then."
        ))
        .next(NextStep::ApplyFirst { argument: "certificate_authorities", value })
}

/// Members whose certificates have ended find no other one that they are not connected to already.
pub(super) fn renewed_first(over: &Outcome<'_>) -> Diagnostic {
    let detail = format!(
        "{} has ended, and this plan changes members of its cluster, too. One that restarts would not find the others. \
         Nothing has been touched.",
        over.addr
    );
    Diagnostic::error("Certificates are renewed first", detail)
        .help("Run `quorate apply -renew-only`. No member restarts for that. Then apply the rest.")
        .next(NextStep::Renew)
}

pub(super) fn still_read(member: &Member<'_>, path: &str) -> Diagnostic {
    let detail = format!(
        "This plan would remove {path} from {}, which the member there reads whenever another one, or a client, connects. \
         Nothing has been touched.",
        member.host
    );
    Diagnostic::error("A member would lose what it runs with", detail).help(
        "Leave out -target and -exclude: the whole plan removes such files when the member does not read them any more.",
    ).next(NextStep::ApplyAll)
}

pub(super) fn not_trusted(host: &Host, ca_file: &str) -> Diagnostic {
    exchange(format!(
        "{ca_file} on {host} would no longer hold the CA of certificates that are in use. At its next start the member or \
         API server there would refuse all others. Nothing has been touched."
    ))
}

/// Refuses the second step of an exchange whose first one has not reached an API server.
pub(super) fn not_restarted(host: &Host) -> Diagnostic {
    let detail = format!(
        "The API server on {host} may not have restarted since the new CA was added, and would refuse the certificates \
         that the members get. Nothing has been touched."
    );
    Diagnostic::error("An API server does not trust the new CA yet", detail).help(
        "Put the new name back at the end of certificate_authorities, and apply while all hosts answer. Then put it first.",
    )
}

/// Refuses the second step of an exchange whose first one has left out a member.
pub(super) fn left_out(member: &Value) -> Diagnostic {
    let name = Inputs::of(member).name().unwrap_or_default();
    let detail = format!(
        "{name} has not restarted since the new CA was added, and would refuse its certificates. Nothing has been touched."
    );
    Diagnostic::error("A member does not trust the new CA yet", detail)
        .help("Plan without -target and -exclude, while all hosts answer.")
        .next(NextStep::ApplyAll)
}

/// Refuses another CA beside a member that stays as it was found.
pub(super) fn learns_nothing(member: &Value) -> Diagnostic {
    let value = Inputs::of(member).name().unwrap_or_default();
    let detail = format!(
        "This plan makes a CA that {value} cannot learn to trust, since it stays as it was found. Take it out of as_found \
         first, and apply while its host answers. Nothing has been touched."
    );
    exchange(detail).next(NextStep::TakeOut { argument: "as_found", value })
}
