//! No certificate is revoked while a member or a managed API server presents it.

use std::collections::BTreeSet;

use quorate_engine::addr::shell_quoted;
use quorate_engine::diag::Diagnostic;

use super::handshakes::{Certificates, pem};
use super::model::Model;
use crate::pki::revoked;
use crate::tls::Certificate;
use crate::tls::crl::Serial;

/// Checks only new serial numbers, so that a host with a revoked certificate can be repaired.
pub(super) fn check(model: &Model<'_>) -> Option<Diagnostic> {
    let setups = model.members().flat_map(|member| member.now.iter().chain(&member.next));
    let lists = setups.flat_map(|of| model.on(&of.host)).filter(|of| of.kind() == "pki_crl");
    let before = BTreeSet::from_iter(lists.clone().filter_map(|of| of.before).flat_map(revoked));
    let new = &BTreeSet::from_iter(lists.filter_map(|of| of.after).flat_map(revoked)) - &before;
    new.first()?;
    Certificates::of(model).in_use.iter().find_map(|object| {
        // etcd also looks up the intermediate CAs that follow a certificate.
        let chain = Certificate::bundle(pem(object.before)?).ok()?;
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
