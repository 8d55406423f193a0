//! The API servers that follow a cluster. Like its members, they read their CAs only when they
//! start, so an exchange of the CA must not pass them by.

use quorate_engine::resource::Outcome;
use quorate_engine::value::{Text, Value};
use quorate_engine::world::Host;

use crate::attrs;
use crate::etcd::clients::FOLLOWERS;
use crate::tls::bundle;

/// The API server of a host that is a control plane before and after a plan.
pub(super) struct ApiServer<'o> {
    pub host: Host,
    pub ca_file: &'o str,
    cert_file: &'o str,
    /// The CAs with which it was last started, if they are known.
    trusts: Option<&'o str>,
}

impl<'o> ApiServer<'o> {
    /// Returns the API servers of an object, which has none unless it is of [`FOLLOWERS`].
    pub fn all_of(object: &Outcome<'o>) -> Vec<ApiServer<'o>> {
        let both =
            object.before.zip(object.after).filter(|_| &*object.addr.block.kind == FOLLOWERS);
        let Some((before, after)) = both else { return Vec::new() };
        let one = |name: &Text| {
            Some(ApiServer {
                host: attrs::host(after.attr("control_planes")?.attr(name)?).ok()?,
                ca_file: attrs::text(before, "ca_file")?,
                cert_file: attrs::text(before, "cert_file")?,
                trusts: attrs::text(before, "etcd_ca_certificate_pem"),
            })
        };
        let nodes = before.attr("control_planes").and_then(Value::entries).into_iter().flatten();
        nodes.map(|(name, _)| name).filter_map(one).collect()
    }

    /// True if it shows this certificate to the members.
    pub fn uses(&self, certificate: &Value) -> bool {
        attrs::text(certificate, "cert_path") == Some(self.cert_file)
            && attrs::host(certificate).is_ok_and(|host| host == self.host)
    }

    /// True if all of its CAs have ended, so that it trusts nobody any more.
    pub fn has_expired(&self, now: i64) -> bool {
        self.trusts.and_then(bundle::last_end).is_some_and(|end| end < now)
    }

    /// True unless it is known to have started without this CA.
    pub fn has_read(&self, issuer: &str) -> bool {
        self.trusts.is_none_or(|cas| bundle::holds(cas, issuer))
    }
}
