//! Connects and authenticates to a member.
//!
//! A request is sent with the client certificate alone first. The password is used only after a
//! denial, because issuing a token needs quorum and writes to the Raft log. Tokens are not kept:
//! after a restore, etcd would block on one until its log has reached the token's index (etcd:
//! `isValidSimpleToken` in `server/auth/simple_token.go`).
//!
//! The password comes from the environment. It goes only to etcd, and over standard input to
//! `etcdctl` on a member's host, so no query, step or state can contain it.
//!
//! It is not a module input, which `adopt` lacks and `status` would need the age identity for.
//! Quorate does not issue itself a certificate with the CN `root` either, because that would
//! override the operator's access control.

use std::time::Duration;

use prost::Message as _;
use quorate_engine::world::{Reply, WorldError};
use quorate_transport::grpc::{Channel, Responses};
use quorate_transport::login::Login;
use quorate_transport::services::LIMIT;
use tonic::Request;
use tonic::metadata::AsciiMetadataValue as Token;

use super::client::Session;
use super::denial::certificate_user;
use super::{Denial, Rejection, Rpc, etcdserverpb as pb};

/// A connection to a member, and the token for its requests if one is needed.
pub(super) struct Connection {
    channel: Channel,
    token: Option<Token>,
}

impl Connection {
    pub async fn call(&self, rpc: &Rpc, limit: Duration) -> Reply {
        let (method, message) = rpc.encode();
        let mut request = self.request(message);
        if let Rpc::Range(_) = rpc {
            require_leader(&mut request);
        }
        self.channel.unary(method, request, limit).await
    }

    pub async fn stream(self, rpc: &Rpc, limit: Duration) -> Result<Responses, Reply> {
        let (method, message) = rpc.encode();
        let request = self.request(message);
        self.channel.stream(method, request, limit).await
    }

    fn request(&self, message: Vec<u8>) -> Request<Vec<u8>> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }
}

impl Session<'_> {
    /// Sends a request over a new connection, and returns the connection and the reply.
    ///
    /// # Errors
    /// Fails if the host is unreachable. The inner error is a failure to connect, or a denial.
    pub(super) async fn open(
        &self,
        endpoint: &str,
        rpc: &Rpc,
        limit: Duration,
    ) -> Result<Result<(Connection, Reply), Reply>, WorldError> {
        let mut connection = match self.caller.channel(endpoint, &self.credentials.files()).await? {
            Ok(channel) => Connection { channel, token: None },
            Err(failure) => return Ok(Err(failure)),
        };
        let mut reply = connection.call(rpc, limit).await;
        if Denial::of(&reply).is_none() {
            return Ok(Ok((connection, reply)));
        }
        // A read checks for quorum, which a denial also proves, or acts as an API server.
        if matches!(rpc, Rpc::Range(_)) {
            return Ok(Ok((connection, reply)));
        }
        let Some(login) = self.login_for(endpoint) else {
            let file = self.caller.read(&[&self.credentials.cert_file]).await?.pop().flatten();
            let user = file.and_then(|pem| certificate_user(&String::from_utf8_lossy(&pem)));
            return Ok(Err(sent_as(user.unwrap_or_default(), reply)));
        };
        match self.token(login, &connection.channel, endpoint).await? {
            Ok(token) => connection.token = Some(token),
            Err(failure) => return Ok(Err(sent_as(login.user.clone(), failure))),
        }
        reply = connection.call(rpc, limit).await;
        Ok(match Denial::of(&reply) {
            Some(_) => Err(sent_as(login.user.clone(), reply)),
            None => Ok((connection, reply)),
        })
    }

    /// Returns the user and password, if there are any and this endpoint may receive them. The URL
    /// may come from a member list, which is untrusted, so the server must prove its identity.
    fn login_for(&self, endpoint: &str) -> Option<&Login> {
        let is_verified = endpoint.starts_with("https://") && !self.credentials.has_untrusted_ca;
        if is_verified { self.caller.login.as_deref() } else { None }
    }

    /// Gets a token for a member. A learner issues none, but accepts those of the voters.
    async fn token(
        &self,
        login: &Login,
        channel: &Channel,
        endpoint: &str,
    ) -> Result<Result<Token, Reply>, WorldError> {
        let token = authenticate(login, channel).await;
        if token.is_ok() {
            *login.issuer() = Some(endpoint.to_owned());
        }
        let is_learner = token.as_ref().err().and_then(Rejection::of) == Some(Rejection::Learner);
        if !is_learner {
            return Ok(token);
        }
        let Some(voter) = login.issuer().clone() else { return Ok(token) };
        Ok(match self.caller.channel(&voter, &self.credentials.files()).await? {
            Ok(channel) => authenticate(login, &channel).await,
            Err(_) => token,
        })
    }
}

/// Makes a member without a leader fail at once, and not after its timeout.
fn require_leader(request: &mut Request<Vec<u8>>) {
    request.metadata_mut().insert("hasleader", Token::from_static("true"));
}

async fn authenticate(login: &Login, channel: &Channel) -> Result<Token, Reply> {
    let name = login.user.clone();
    let password = login.password.to_string();
    let mut request = Request::new(pb::AuthenticateRequest { name, password }.encode_to_vec());
    require_leader(&mut request);
    let reply = channel.unary("/etcdserverpb.Auth/Authenticate", request, LIMIT).await;
    let Reply::Message(body) = &reply else { return Err(reply) };
    let token = pb::AuthenticateResponse::decode(&**body)
        .ok()
        .and_then(|response| response.token.parse().ok());
    let mut token: Token = token.ok_or_else(|| Reply::failed("its token is malformed"))?;
    token.set_sensitive(true);
    Ok(token)
}

/// Records in a rejection which user the request was sent as.
pub fn sent_as(user: String, reply: Reply) -> Reply {
    match reply {
        Reply::Rejected { code, message, .. } => Reply::Rejected { code, message, user },
        other => other,
    }
}
