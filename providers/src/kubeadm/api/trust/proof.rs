//! Proves that a node rejects a certificate and a token from removed keys.
//!
//! Both name someone without any rights, so they are worth nothing to a node that keeps them. A
//! server answers 401 to a token that is merely malformed too. So an API server must also accept
//! the same claims under the key that signs now.

use std::error::Error;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use hyper::Method;
use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{Host, Op, Reply, Step, UNKNOWN_FIELD, WorldError};
use quorate_transport::http::Endpoint;
use quorate_transport::services::{Caller, LIMIT};
use quorate_transport::{error, tls_client};
use serde::{Deserialize, Serialize};
use serde_json::json;
use time::OffsetDateTime;
use tokio::time::Instant;

use super::text_of;
use crate::kube_formats::fields;
use crate::kube_formats::pod::flag_in;
use crate::kubeadm::api::add_ons::find;
use crate::kubeadm::api::client::socket_in;
use crate::kubeadm::api::request::{self, NodeRequest};
use crate::kubeadm::api::response::why_unusable;
use crate::kubeadm::spec::keys::SigningKeys;
use crate::kubeadm::spec::paths::{KUBELET_CONFIG, MANIFEST};
use crate::kubelet::failure_log::plain;
use crate::tls::{
    Authority, ExtendedUse, KeyAlgorithm, LeafRequest, PrivateKey, Profile, Subject, Template,
    bundle, random_serial, token,
};

/// Every cluster has this service account, and binds no role to it.
const ACCOUNT: [&str; 2] = ["kube-public", "default"];
/// The name in the certificate, which an audit log shows if a server accepts it.
const USER: &str = "quorate:removed-keys";
const LIFETIME: time::Duration = time::Duration::hours(1);
const KUBELET_PORT: u16 = 10250;
/// A kubelet opens its port a moment after it has become healthy.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What makes a token valid in one cluster, apart from its signature.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TokenSubject {
    issuer: String,
    audience: String,
    /// The UID of the [`ACCOUNT`].
    uid: String,
}

impl TokenSubject {
    pub(super) async fn read(caller: &Caller) -> Result<Option<TokenSubject>, String> {
        let [namespace, name] = ACCOUNT;
        let path = format!("/api/v1/namespaces/{namespace}/serviceaccounts/{name}");
        let Some(account) = find(caller, &path).await? else { return Ok(None) };
        let manifest = text_of(caller, MANIFEST).await?;
        let issuer = flag_in(&manifest, "service-account-issuer").unwrap_or_default();
        let audiences = flag_in(&manifest, "api-audiences").unwrap_or(issuer);
        Ok(Some(TokenSubject {
            issuer: issuer.to_owned(),
            audience: audiences.split(',').take(1).collect(),
            uid: account["metadata"]["uid"].as_str().unwrap_or_default().to_owned(),
        }))
    }

    /// (Kubernetes, `Claims` in pkg/serviceaccount/claims.go)
    fn token(&self, key: &str, now: OffsetDateTime) -> Result<String, Box<dyn Error>> {
        let [namespace, name] = ACCOUNT;
        let claims = json!({
            "iss": self.issuer,
            "aud": [self.audience],
            "sub": format!("system:serviceaccount:{namespace}:{name}"),
            "exp": (now + LIFETIME).unix_timestamp(),
            "kubernetes.io": {
                "namespace": namespace,
                "serviceaccount": { "name": name, "uid": self.uid },
            },
        });
        let signed = token::sign(&claims, &PrivateKey::from_pem(key)?);
        Ok(signed.ok_or("Kubernetes signs no tokens with such a key")?)
    }
}

/// A program that authenticates clients.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Server {
    /// The API server of a control plane node.
    ApiServer,
    /// The kubelet of any node.
    Kubelet,
}

impl Server {
    fn name(self) -> &'static str {
        match self {
            Server::ApiServer => "the API server",
            Server::Kubelet => "the kubelet",
        }
    }

    /// Returns a URL on the caller's host that needs authentication.
    async fn url(self, caller: &Caller) -> Result<String, String> {
        if self == Server::ApiServer {
            let socket = socket_in(&text_of(caller, MANIFEST).await?);
            return Ok(format!("https://{}/api", socket.ok_or("its manifest has no address")?));
        }
        let settings = fields::of_yaml(&text_of(caller, KUBELET_CONFIG).await?).unwrap_or_default();
        let port = settings.get("port").and_then(|port| port.parse().ok());
        let address = settings.get("address").and_then(|address| address.parse::<IpAddr>().ok());
        let address = address.filter(|address| !address.is_unspecified());
        let address = address.unwrap_or(Ipv4Addr::LOCALHOST.into());
        Ok(format!("https://{}/healthz", SocketAddr::new(address, port.unwrap_or(KUBELET_PORT))))
    }
}

/// What a [`Proof`] presents. A plan does not know it yet.
#[derive(Clone, Serialize, Deserialize)]
pub struct Presented {
    /// A certificate from the removed CA, as PEM.
    pub certificate: String,
    key: String,
    /// A token from the removed key.
    pub token: String,
    /// A token with the same claims from the key that signs now. No kubelet gets it.
    pub valid_token: String,
}

impl Presented {
    /// Issues all of it. `cas` has the certificate of the `removed` CA.
    pub(crate) fn issue(
        subject: &TokenSubject,
        cas: &str,
        removed: &SigningKeys,
        current: &SigningKeys,
        now: OffsetDateTime,
    ) -> Result<Presented, Box<dyn Error>> {
        // A CA that has expired since the previous step signs as of its last moment.
        let end = bundle::expiry(cas).ok_or("the removed CA cannot be read")?;
        let moment = now.min(OffsetDateTime::from_unix_timestamp(end - 1)?);
        let template = Template {
            subject: Subject::common_name(USER)?,
            alt_names: Vec::new(),
            uses: vec![ExtendedUse::ClientAuth],
        };
        let profile = Profile::Custom(template);
        let leaf =
            LeafRequest { profile, serial: random_serial()?, now: moment, lifetime: LIFETIME };
        let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256)?;
        Ok(Presented {
            certificate: Authority::adopt(cas, &removed.ca, moment)?.issue(&leaf, &key)?.to_pem(),
            key: key.to_pem().to_string(),
            token: subject.token(&removed.tokens, now)?,
            valid_token: subject.token(&current.tokens, now)?,
        })
    }
}

/// The request that fails unless one server rejects the removed keys.
#[derive(Serialize, Deserialize)]
pub struct Proof {
    /// The server on the host of the step.
    pub server: Server,
    /// `None` if no API server has answered the plan.
    pub(crate) subject: Option<TokenSubject>,
    /// The credentials.
    pub presented: Presented,
}

impl NodeRequest for Proof {
    const NAME: &str = "ProveRejection";
}

/// Why a proof has not succeeded.
enum Doubt {
    Accepted(&'static str),
    Unanswered(String),
}

impl Proof {
    pub(crate) fn planned(server: Server, subject: Option<TokenSubject>) -> Proof {
        let unknown = || UNKNOWN_FIELD.to_owned();
        let presented = Presented {
            certificate: unknown(),
            key: unknown(),
            token: unknown(),
            valid_token: unknown(),
        };
        Proof { server, subject, presented }
    }

    pub(crate) fn step(&self, host: &Host) -> Step {
        let server = self.server.name();
        let what =
            format!("prove that {server} rejects a certificate and a token from the old keys");
        Step::on(host, request::call(self, what))
    }

    /// Returns the request of a step, if it is of this kind.
    pub fn of_step(step: &Step) -> Option<Proof> {
        let Op::Call { request, .. } = &step.op else { return None };
        request::of_kind(request)
    }

    pub(crate) async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let deadline = Instant::now() + scaled(ANSWER_LIMIT);
        loop {
            match self.attempt(caller).await {
                Ok(()) => return Ok(Reply::Done),
                Err(Doubt::Unanswered(_)) if Instant::now() < deadline => {}
                Err(doubt) => return Err(self.error(&caller.host, doubt)),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn attempt(&self, caller: &Caller) -> Result<(), Doubt> {
        let Presented { certificate, key, token, valid_token } = &self.presented;
        let url = self.server.url(caller).await.map_err(Doubt::Unanswered)?;
        let is_accepted = async |tls: Result<_, String>, token: Option<&String>| {
            let endpoint = Endpoint::parse(&url).ok_or("its address is not valid")?;
            let endpoint = Endpoint { token: token.cloned(), ..endpoint };
            let get = (Method::GET, String::new());
            let reply = caller.reply(&endpoint, Some(tls?), get, LIMIT).await;
            match reply.map_err(|error| error.detail)? {
                Reply::Http { status: 401, .. } => Ok(false),
                // It has recognized the client, who has no rights.
                Reply::Http { status: 200 | 403, .. } => Ok(true),
                other => Err(plain(&why_unusable(&other))),
            }
        };
        for (what, tls, token) in [
            ("a certificate from the old CA", tls_client::presenting(certificate, key), None),
            ("a token from the old key", tls_client::anonymous(), Some(token)),
        ] {
            if is_accepted(tls, token).await.map_err(Doubt::Unanswered)? {
                return Err(Doubt::Accepted(what));
            }
        }
        if self.server == Server::Kubelet {
            return Ok(());
        }
        let control = is_accepted(tls_client::anonymous(), Some(valid_token));
        if !control.await.map_err(Doubt::Unanswered)? {
            let why = "it also rejects the same token from the new key. Check the clocks";
            return Err(Doubt::Unanswered(why.to_owned()));
        }
        Ok(())
    }

    fn error(&self, host: &Host, doubt: Doubt) -> WorldError {
        let server = self.server.name();
        let again = Quorate::Apply.scope(Scope::SameRun);
        match doubt {
            Doubt::Accepted(what) => {
                let detail = format!(
                    "On {host}, {server} does not answer {what} with status 401. Whoever has the \
                     old keys may still get in. The rotation is not finished."
                );
                let help = help!(
                    "Check which CAs and keys that program reads, and that a kubelet admits no \
                     anonymous clients. If you distrust the machine, replace it. Then run: {}",
                    again
                );
                error::world("Old keys are still accepted", detail, help)
            }
            Doubt::Unanswered(why) => {
                let detail = format!(
                    "It is not known whether {server} on {host} rejects the old keys: {}. The \
                     rotation is not finished.",
                    why.trim_end_matches('.')
                );
                let help = help!("Check the node with `{}`. Then run: {}", Quorate::Status, again);
                error::world("Cannot prove that the old keys are rejected", detail, help)
            }
        }
    }
}
