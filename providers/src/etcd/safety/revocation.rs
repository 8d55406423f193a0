//! No certificate is revoked while a member or a managed API server presents it.

use std::collections::BTreeSet;

use quorate_engine::addr::shell_quoted;
use quorate_engine::diag::Diagnostic;

use super::handshakes::{Certificates, pem};
use super::model::Model;
use super::process::Setup;
use crate::pki::{is_own, revoked};
use crate::tls::Certificate;
use crate::tls::crl::Serial;

/// Checks only new serial numbers, so that a host with a revoked certificate can be repaired.
pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    let (mut old, mut new) = (BTreeSet::new(), BTreeSet::new());
    let lists = |of: &Setup<'_>| model.on(&of.host).iter().filter(|of| of.kind() == "pki_crl");
    for member in model.members() {
        old.extend(member.now.iter().flat_map(lists).filter_map(|of| of.before).flat_map(revoked));
        new.extend(member.next.iter().flat_map(lists).filter_map(|of| of.after).flat_map(revoked));
    }
    let new = Some(&new - &old).filter(|new| !new.is_empty())?;
    locked_out(model, &new).or_else(|| locked_out(&model.for_peers()?, &new))
}

fn locked_out(model: &Model<'_>, new: &BTreeSet<Serial>) -> Option<Diagnostic> {
    Certificates::of(model).in_use.iter().find_map(|object| {
        // A host cannot prevent a revocation with a copy of another certificate.
        let own = object.before.filter(|of| is_own(of));
        // etcd also looks up the intermediate CAs that follow a certificate.
        let chain = Certificate::bundle(pem(own)?).ok()?;
        let mut serials = chain.iter().filter_map(|of| Some(of.info().ok()?.serial));
        let serial = serials.find(|of| Serial::parse(of).is_some_and(|of| new.contains(&of)))?;
        let detail = format!(
            "A member or an API server presents {serial} with {}, and would be locked out. Nothing \
             was changed.",
            object.addr
        );
        Some(Diagnostic::error("Cannot revoke a certificate in use", detail).help(format!(
            "Take {serial} out of revoked_serials until an apply has removed its member or replaced \
             the certificate. To replace it, run: quorate apply -replace={}",
            shell_quoted(object.addr)
        )))
    })
}
