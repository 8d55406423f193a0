//! Stores the state on a server that implements Terraform's HTTP backend, such as GitLab.
//!
//! `GET` and `POST` on one address read and write the state. `LOCK` and `UNLOCK`, with the lock
//! info as JSON, lock and unlock it. The methods and addresses are configurable. If the state is
//! already locked, the server responds with 423 or 409 and the current lock.
//! Source: <https://developer.hashicorp.com/terraform/language/backend/http>.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_engine::state::{Backend, Holder, JournalLocation, Lease, Seen, Snapshot, StoreError};
use quorate_engine::world::timeout::scaled;
use quorate_transport::error::chain;
use reqwest::header::RETRY_AFTER;
use reqwest::{Client, Method, RequestBuilder, Response, StatusCode, Url};
use serde::{Deserialize, Serialize};

use super::backend_settings::{SettingError, Settings, invalid_setting};
use super::limits::{self, TooLarge};
use super::worker::Worker;

/// The timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The maximum `Retry-After` delay that is honored.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(super) struct HttpBackend(Arc<Server>);

struct Server {
    address: Url,
    update: Method,
    lock: Option<(Method, Url)>,
    unlock: Option<(Method, Url)>,
    user: Option<(String, String)>,
    retry_max: Option<u64>,
    has_answered: AtomicBool,
    wait: (Duration, Duration),
    journal: PathBuf,
    client: Client,
    worker: Worker,
    /// The ID of the lock that this process holds, which every update must include.
    held: std::sync::Mutex<Option<String>>,
}

/// Omits the password.
impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("address", &self.address).finish_non_exhaustive()
    }
}

/// Lock info in Terraform's format.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct LockInfo {
    #[serde(rename = "ID")]
    id: String,
    operation: String,
    info: String,
    who: String,
    version: String,
    created: String,
    path: String,
    /// The process ID, which Terraform does not write.
    pid: u32,
}

impl LockInfo {
    fn of(holder: &Holder) -> LockInfo {
        LockInfo {
            id: holder.id.clone(),
            operation: holder.operation.clone(),
            info: String::new(),
            who: holder.who.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            created: holder.since.clone(),
            path: holder.directory.clone(),
            pid: holder.pid,
        }
    }

    fn holder(self) -> Holder {
        let LockInfo { id, operation, who, created, path, pid, .. } = self;
        let known = Holder { id, who, since: created, ..Holder::default() };
        // GitLab stores only those three fields, and fills the others from the refused request. The
        // lock would then look like the user's own, and safe to remove.
        if pid == 0 {
            return known;
        }
        Holder { pid, operation, directory: path, ..known }
    }
}

fn url(name: &'static str, text: &str) -> Result<Url, SettingError> {
    let invalid = |reason| invalid_setting(name, reason);
    let url: Url = text.parse().map_err(|e| invalid(format!("is {text:?}, not a URL: {e}")))?;
    match url.scheme() {
        "http" | "https" if url.password().is_none() => Ok(url),
        "http" | "https" => {
            Err(invalid("must not contain a password; set \"password\" instead".to_owned()))
        }
        other => Err(invalid(format!("begins with {other:?} instead of \"http\" or \"https\""))),
    }
}

fn method(settings: &Settings, name: &'static str, default: &str) -> Result<Method, SettingError> {
    let text = settings.text(name).unwrap_or(default);
    let no_method = |_| invalid_setting(name, format!("is {text:?}, which is not an HTTP method"));
    Method::from_bytes(text.as_bytes()).map_err(no_method)
}

impl HttpBackend {
    pub(super) fn new(settings: &Settings, journal: PathBuf) -> Result<HttpBackend, SettingError> {
        let optional = |name, verb, default| {
            let given = settings.text(name).map(|text| url(name, text)).transpose()?;
            let method = method(settings, verb, default)?;
            Ok::<_, SettingError>(given.map(|url| (method, url)))
        };
        let seconds = |name, default| {
            Ok::<_, SettingError>(Duration::from_secs(settings.number(name)?.unwrap_or(default)))
        };
        let user = settings.text("username").map(|name| {
            (name.to_owned(), settings.text("password").unwrap_or_default().to_owned())
        });
        let [address] = settings.required(["address"])?;
        let server = Server {
            address: url("address", address)?,
            update: method(settings, "update_method", "POST")?,
            lock: optional("lock_address", "lock_method", "LOCK")?,
            unlock: optional("unlock_address", "unlock_method", "UNLOCK")?,
            user,
            retry_max: settings.number("retry_max")?,
            has_answered: AtomicBool::new(false),
            wait: (seconds("retry_wait_min", 1)?, seconds("retry_wait_max", 30)?),
            journal,
            client: client(settings)?,
            worker: Worker::new("address")?,
            held: std::sync::Mutex::default(),
        };
        if server.lock.is_some() != server.unlock.is_some() {
            let name = if server.lock.is_some() { "unlock_address" } else { "lock_address" };
            return Err(SettingError::Missing(vec![name]));
        }
        Ok(HttpBackend(Arc::new(server)))
    }
}

fn client(settings: &Settings) -> Result<Client, SettingError> {
    const PEM: &str = "client_ca_certificate_pem";
    const CERTIFICATE: &str = "client_certificate_pem";
    const KEY: &str = "client_private_key_pem";
    let mut builder = Client::builder().timeout(scaled(REQUEST_TIMEOUT)).user_agent("quorate");
    // A redirect would turn a POST into a GET, whose success would count as a write.
    builder = builder.redirect(reqwest::redirect::Policy::none());
    let unusable = |name| {
        move |error: reqwest::Error| invalid_setting(name, format!("is invalid: {}", chain(&error)))
    };
    if let Some(pem) = settings.pem(PEM)? {
        let roots = reqwest::Certificate::from_pem_bundle(&pem).map_err(unusable(PEM))?;
        builder = roots.into_iter().fold(builder, reqwest::ClientBuilder::add_root_certificate);
    }
    match (settings.pem(CERTIFICATE)?, settings.pem(KEY)?) {
        (Some(certificate), Some(key)) => {
            let both = zeroize::Zeroizing::new([key, certificate].join(&b'\n'));
            let identity = reqwest::Identity::from_pem(&both).map_err(unusable(KEY))?;
            builder = builder.identity(identity);
        }
        (None, None) => {}
        (Some(_), None) => return Err(SettingError::Missing(vec![KEY])),
        (None, Some(_)) => return Err(SettingError::Missing(vec![CERTIFICATE])),
    }
    builder.build().map_err(|error| invalid_setting("address", chain(&error)))
}

struct HttpResponse {
    status: StatusCode,
    /// The delay from the `Retry-After` header.
    retry_after: Option<Duration>,
    body: Vec<u8>,
}

impl HttpResponse {
    /// True if a retry of the same request may succeed.
    fn is_transient(&self) -> bool {
        match self.status {
            StatusCode::TOO_MANY_REQUESTS => true,
            StatusCode::NOT_IMPLEMENTED => false,
            status => status.is_server_error(),
        }
    }

    /// True if this is GitLab's 404 for a project that does not exist, or that the user cannot see.
    /// For a state that does not exist yet, its message is "404 Not found".
    fn is_unknown_project(&self) -> bool {
        #[derive(Deserialize)]
        struct Failure {
            message: String,
        }
        let failure = serde_json::from_slice::<Failure>(&self.body);
        failure.is_ok_and(|failure| failure.message == "404 Project Not Found")
    }

    /// True if the lock `id` is no longer held, because `force-unlock` or an earlier attempt whose
    /// response was lost has released it.
    fn names_another_lock(&self, id: &str) -> bool {
        let by: LockInfo = serde_json::from_slice(&self.body).unwrap_or_default();
        matches!(self.status.as_u16(), 409 | 423) && by.id != id
    }
}

/// The reason why a request has no response.
#[derive(Debug, thiserror::Error)]
enum NoResponse {
    #[error("{0}")]
    Connection(String),
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
}

/// Returns the `Retry-After` delay. The HTTP-date form is ignored.
fn retry_after(response: &Response) -> Option<Duration> {
    let seconds = response.headers().get(RETRY_AFTER)?.to_str().ok()?.trim().parse().ok()?;
    Some(Duration::from_secs(seconds).min(MAX_RETRY_AFTER))
}

impl Server {
    fn failed(&self, doing: &'static str, reason: impl Into<String>) -> StoreError {
        let place = self.address.to_string();
        StoreError::Backend { doing, place, reason: reason.into() }
    }

    /// Sends a request, and retries on server errors, rate limiting and connection failures.
    fn send(
        self: &Arc<Self>,
        doing: &'static str,
        method: &Method,
        url: &Url,
        body: Option<Vec<u8>>,
    ) -> Result<HttpResponse, StoreError> {
        let mut request = self.client.request(method.clone(), url.clone());
        if let Some((user, password)) = &self.user {
            request = request.basic_auth(user, Some(password));
        }
        if let Some(body) = body {
            request = request.header("content-type", "application/json").body(body);
        }
        let server = self.clone();
        let outcome = self.worker.wait(async move { server.retry(request).await });
        outcome.flatten().map_err(|reason| self.failed(doing, reason))
    }

    async fn retry(&self, request: RequestBuilder) -> Result<HttpResponse, String> {
        let (mut wait, longest) = self.wait;
        let started = Instant::now();
        let mut retries = 0;
        loop {
            let attempt = request.try_clone().ok_or("the request cannot be repeated")?;
            let outcome = self.once(attempt).await;
            let delay = match &outcome {
                Ok(answer) if answer.is_transient() => Some(answer.retry_after.unwrap_or(wait)),
                Err(NoResponse::Connection(_)) => Some(wait),
                Ok(_) | Err(NoResponse::TooLarge(_)) => None,
            };
            match delay {
                Some(delay) if self.may_retry(retries, started) => tokio::time::sleep(delay).await,
                _ => return outcome.map_err(|error| error.to_string()),
            }
            retries += 1;
            wait = wait.saturating_mul(2).min(longest);
        }
    }

    fn may_retry(&self, retries: u64, started: Instant) -> bool {
        if let Some(retry_max) = self.retry_max {
            return retries < retry_max;
        }
        if !self.has_answered.load(Ordering::Relaxed) {
            return retries < u64::from(limits::RETRIES_OF_FIRST_CONTACT);
        }
        started.elapsed() < limits::RETRY_TIME
    }

    async fn once(&self, request: RequestBuilder) -> Result<HttpResponse, NoResponse> {
        let explained = |error: reqwest::Error| {
            let text = chain(&error.without_url());
            if !text.contains("CertificateRequired") {
                return NoResponse::Connection(text);
            }
            NoResponse::Connection(format!(
                "{text}: the server requires a client certificate; set client_certificate_pem and \
                 client_private_key_pem"
            ))
        };
        let mut response = request.send().await.map_err(explained)?;
        self.has_answered.store(true, Ordering::Relaxed);
        let status = response.status();
        let retry_after = retry_after(&response);
        let mut body = Vec::new();
        while let Some(part) = response.chunk().await.map_err(explained)? {
            limits::append(&mut body, &part)?;
        }
        Ok(HttpResponse { status, retry_after, body })
    }

    /// Returns the error for an unexpected status code, with a hint if there is one.
    fn unexpected(&self, doing: &'static str, answer: &HttpResponse) -> StoreError {
        let hint = match answer.status.as_u16() {
            300..=399 => " (redirects are not followed: configure the final address)",
            401 => ": check the credentials in QUORATE_HTTP_USERNAME and QUORATE_HTTP_PASSWORD",
            403 => ": the user lacks permission",
            404 if answer.is_unknown_project() => {
                ": the project does not exist, or the user cannot see it"
            }
            409 | 423 => ": another run has locked the state",
            429 => ": too many requests. Try again later, or increase retry_max",
            _ => "",
        };
        let reason = format!("the server returned {}{hint}", answer.status);
        if matches!(answer.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            return StoreError::Denied { doing, place: self.address.to_string(), reason };
        }
        self.failed(doing, reason)
    }

    fn held(&self) -> std::sync::MutexGuard<'_, Option<String>> {
        self.held.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    fn unlock(self: &Arc<Self>, info: &LockInfo) -> Result<HttpResponse, StoreError> {
        let Some((method, url)) = &self.unlock else {
            let reason = format!("the backend of {} has no \"unlock_address\"", self.address);
            return Err(StoreError::NotUnlocked { reason });
        };
        let body = serde_json::to_vec(info).unwrap_or_default();
        self.send("unlocking", method, url, Some(body))
    }
}

impl Backend for HttpBackend {
    fn location(&self) -> String {
        self.0.address.to_string()
    }

    fn journal(&self) -> JournalLocation {
        JournalLocation::WorkingDir(self.0.journal.clone())
    }

    fn read(&self) -> Result<Option<Snapshot>, StoreError> {
        let server = &self.0;
        let answer = server.send("reading", &Method::GET, &server.address, None)?;
        match answer.status.as_u16() {
            // Some servers return an empty body if no state exists yet.
            200 if answer.body.is_empty() => Ok(None),
            200 => Ok(Some(Snapshot::of(answer.body))),
            204 => Ok(None),
            404 if !answer.is_unknown_project() => Ok(None),
            _ => Err(server.unexpected("reading", &answer)),
        }
    }

    /// Compares the stored state first, because the protocol has no conditional write.
    fn write(&self, text: &[u8], over: &Seen) -> Result<Seen, StoreError> {
        let server = &self.0;
        limits::check_state(text).map_err(|error| server.failed("writing", error.to_string()))?;
        let stored = self.read()?.map_or(Seen::Nothing, |snapshot| snapshot.seen());
        if stored != *over {
            return Err(StoreError::Changed { place: self.location() });
        }
        let mut url = server.address.clone();
        if let Some(id) = &*server.held() {
            url.query_pairs_mut().append_pair("ID", id);
        }
        let answer = server.send("writing", &server.update, &url, Some(text.to_vec()))?;
        if !answer.status.is_success() {
            return Err(server.unexpected("writing", &answer));
        }
        Ok(Seen::text(text))
    }

    fn lock(&self, holder: &Holder) -> Result<Arc<dyn Lease>, StoreError> {
        let server = &self.0;
        let info = LockInfo::of(holder);
        if let Some((method, url)) = &server.lock {
            let body = serde_json::to_vec(&info).unwrap_or_default();
            let answer = server.send("locking", method, url, Some(body))?;
            match answer.status.as_u16() {
                200..=299 => {}
                409 | 423 => {
                    let by = serde_json::from_slice::<LockInfo>(&answer.body).ok();
                    let by = by.map(LockInfo::holder).filter(|by| !by.id.is_empty());
                    // The lock may be ours, from an attempt whose response was lost.
                    if by.as_ref().is_none_or(|by| by.id != holder.id) {
                        return Err(StoreError::Locked {
                            path: self.location().into(),
                            holder: by,
                        });
                    }
                }
                _ => return Err(server.unexpected("locking", &answer)),
            }
            *server.held() = Some(info.id.clone());
        }
        Ok(Arc::new(HttpLease { server: server.clone(), info }))
    }

    fn has_lock_on_server(&self) -> bool {
        self.0.lock.is_some()
    }

    fn force_unlock(&self, id: &str) -> Result<(), StoreError> {
        let server = &self.0;
        let answer = server.unlock(&LockInfo { id: id.to_owned(), ..LockInfo::default() })?;
        if !answer.status.is_success() {
            return Err(server.unexpected("unlocking", &answer));
        }
        Ok(())
    }

    fn pause(&self) -> Duration {
        Duration::from_secs(1)
    }
}

#[derive(Debug)]
struct HttpLease {
    server: Arc<Server>,
    info: LockInfo,
}

impl Lease for HttpLease {
    fn release(&self) -> Result<(), StoreError> {
        if self.server.held().as_ref() != Some(&self.info.id) {
            return Ok(());
        }
        let answer = self.server.unlock(&self.info)?;
        if !answer.status.is_success() && !answer.names_another_lock(&self.info.id) {
            return Err(self.server.unexpected("unlocking", &answer));
        }
        *self.server.held() = None;
        Ok(())
    }
}
