//! Queries that go to a port on a host: plain HTTP, and the API of a service.

use std::collections::{HashMap, HashSet};
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use hyper::Method;
use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{Host, Op, Query, Reply, WantContent, WorldError};
use rustls::ClientConfig;
use serde_json::Value as Json;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::batching::HostBatcher;
use super::grpc::Channel;
use super::http::{self, Connection, Endpoint, HttpError};
use super::login::Login;
use super::machine::Stream;
use super::{error, tls_client};

/// The response timeout, which is longer than etcd's own wait for quorum.
pub const LIMIT: Duration = Duration::from_secs(10);

/// How long a service that has timed out gets only a fifth of the timeout. A command queries each
/// member many times, and should wait for a silent one only once.
const SILENCE: Duration = Duration::from_secs(60);

/// The paths of a client's TLS files on a host: CA, certificate, key.
pub type Files = [String; 3];

type Opened = Result<Result<Channel, Reply>, WorldError>;

/// The address of a service, and a TLS client if it uses TLS.
type Target = (Endpoint, Option<Arc<ClientConfig>>);

/// The client of a replicated service, which is called from a host.
#[async_trait::async_trait]
pub trait ServiceApi: Send + Sync {
    /// Answers [`Query::Api`].
    async fn ask(&self, caller: &Caller, request: &Json) -> Result<Reply, WorldError>;

    /// Runs [`Op::Call`], which is idempotent.
    async fn change(&self, caller: &Caller, request: &Json) -> Result<Reply, WorldError>;
}

/// The host that connects, the URL, and the credentials.
type Destination = (Host, String, Files);

/// What a run remembers about the services on its hosts.
#[derive(Default)]
pub struct Clients {
    /// The TLS clients that were built from files on hosts.
    tls: Mutex<HashMap<(Host, Files), Arc<ClientConfig>>>,
    /// The gRPC connections that are being opened. Calls that begin meanwhile share them.
    opening: Mutex<HashMap<Destination, Weak<OnceCell<Opened>>>>,
    /// When each address last used up its whole timeout, unless it has responded since.
    silent: Mutex<HashMap<String, Instant>>,
    /// The IDs of the objects that a call has decided to delete. Calls that run at the same time
    /// take them for gone, even if their own reads are older.
    pub claims: Mutex<HashSet<String>>,
}

impl Clients {
    fn lock(&self) -> MutexGuard<'_, HashMap<(Host, Files), Arc<ClientConfig>>> {
        self.tls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Evicts the clients whose files these steps change.
    pub fn forget(&self, host: &Host, ops: &[Op]) {
        let changes = |file: &String| {
            ops.iter().any(|op| match op {
                Op::WriteFile { path, .. }
                | Op::RemoveFile { path, .. }
                | Op::HideFile { path } => path == file,
                _ => false,
            })
        };
        self.opening
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .retain(|(client_host, ..), _| client_host != host);
        self.lock()
            .retain(|(client_host, files), _| client_host != host || !files.iter().any(changes));
    }
}

/// A handle for calling services from one host.
#[derive(Clone)]
pub struct Caller {
    /// The host from which the call is made.
    pub host: Host,
    /// The connection to the host.
    pub batcher: Arc<HostBatcher>,
    /// The cached TLS clients.
    pub clients: Arc<Clients>,
    /// The service that can be called.
    pub api: Option<Arc<dyn ServiceApi>>,
    /// The user and password for the service, if the operator has given any.
    pub login: Option<Arc<Login>>,
    /// The files of [`Caller::with_files`], by path.
    pub(crate) files: HashMap<String, Option<Arc<[u8]>>>,
}

/// True if a query goes to a port rather than to a script.
pub fn is_service_query(query: &Query) -> bool {
    matches!(query, Query::Http { .. } | Query::Api { .. })
}

impl Caller {
    /// Answers one query.
    pub async fn answer(&self, query: &Query) -> Result<Reply, WorldError> {
        if let Some(answer) = self.batcher.machine.canned(query) {
            return answer;
        }
        match query {
            Query::Http { url } => {
                let endpoint = Endpoint::parse(url).filter(|endpoint| !endpoint.tls);
                let no_url = || self.unknown(&format!("`{url}` is not an http URL"));
                let message = (Method::GET, String::new());
                self.reply(&endpoint.ok_or_else(no_url)?, None, message, LIMIT).await
            }
            Query::Api { request } => self.api()?.ask(self, request).await,
            other => Err(self.unknown(&format!("{other:?}"))),
        }
    }

    /// Runs one [`Op::Call`].
    pub async fn change(&self, request: &Json) -> Result<Reply, WorldError> {
        self.api()?.change(self, request).await
    }

    fn api(&self) -> Result<&dyn ServiceApi, WorldError> {
        self.api.as_deref().ok_or_else(|| self.unknown("no service client is configured"))
    }

    /// Returns the error for a malformed or unsupported call.
    pub fn unknown(&self, what: &str) -> WorldError {
        error::world("Unsupported call", format!("{}: {what}", self.host), "")
    }

    /// Sends `GET` to a service. For TLS, the client is built from `files`.
    ///
    /// # Errors
    /// Fails only if the host is unreachable. A service that does not respond yields
    /// [`Reply::Absent`] or [`Reply::Failed`].
    pub async fn get(&self, url: &str, files: &Files) -> Result<Reply, WorldError> {
        let (endpoint, client) = match self.target(url, files).await? {
            Ok(target) => target,
            Err(reason) => return Ok(Reply::failed(reason)),
        };
        let reply = self.reply(&endpoint, client, (Method::GET, String::new()), LIMIT).await?;
        Ok(self.evict_on_failure(files, reply))
    }

    /// Connects to a gRPC service. For TLS, the client is built from `files`.
    ///
    /// # Errors
    /// Fails if the host is unreachable. The inner error is [`Reply::Absent`] or [`Reply::Failed`].
    pub async fn channel(&self, url: &str, files: &Files) -> Opened {
        let shared = {
            let mut opening = self.clients.opening.lock().unwrap_or_else(PoisonError::into_inner);
            let entry =
                opening.entry((self.host.clone(), url.to_owned(), files.clone())).or_default();
            let shared = entry.upgrade().filter(|cell| !cell.initialized()).unwrap_or_default();
            *entry = Arc::downgrade(&shared);
            shared
        };
        shared.get_or_init(|| self.open(url, files)).await.clone()
    }

    async fn open(&self, url: &str, files: &Files) -> Opened {
        let (endpoint, client) = match self.target(url, files).await? {
            Ok(target) => target,
            Err(reason) => return Ok(Err(Reply::failed(reason))),
        };
        let open = async {
            let open = Channel::open(self.dial(&endpoint).await?, &endpoint, client);
            self.within(LIMIT, &endpoint, open).await?
        };
        Ok(open.await.map_err(|failure: HttpError| self.evict_on_failure(files, failure.into())))
    }

    /// Evicts the cached client after a failure: its certificate may have been renewed since.
    fn evict_on_failure(&self, files: &Files, reply: Reply) -> Reply {
        if matches!(reply, Reply::Failed(_)) {
            self.clients.lock().remove(&(self.host.clone(), files.clone()));
        }
        reply
    }

    /// Reads files, and returns a handle that does not read them again. Otherwise each in a series
    /// of requests would start a shell on the host for its credentials.
    pub async fn with_files(&self, paths: &[String]) -> Result<Caller, WorldError> {
        let files = paths.iter().cloned().zip(self.read(paths).await?).collect();
        Ok(Caller { files, ..self.clone() })
    }

    /// Returns the content of each file on the host, or `None` if it is missing.
    pub async fn read(
        &self,
        paths: &[impl AsRef<str>],
    ) -> Result<Vec<Option<Arc<[u8]>>>, WorldError> {
        let known: Option<Vec<_>> =
            paths.iter().map(|path| self.files.get(path.as_ref()).cloned()).collect();
        if let Some(contents) = known {
            return Ok(contents);
        }
        let file = |path: &str| Query::File { path: path.to_owned(), content: WantContent::Always };
        let queries = paths.iter().map(|path| file(path.as_ref())).collect();
        let content = |reply| match reply {
            Ok(Reply::File(file)) => Ok(file.content),
            other => other.map(|_| None),
        };
        self.batcher.clone().ask(queries).await?.into_iter().map(content).collect()
    }

    /// Returns true if a file exists, without reading it.
    pub async fn exists(&self, path: &str) -> Result<bool, WorldError> {
        let query = Query::File { path: path.to_owned(), content: WantContent::Never };
        let reply = self.batcher.clone().ask(vec![query]).await?.pop().transpose()?;
        Ok(matches!(reply, Some(Reply::File(_))))
    }

    /// Like [`Caller::get`], with a given method, body and TLS client.
    pub async fn reply(
        &self,
        endpoint: &Endpoint,
        client: Option<Arc<ClientConfig>>,
        message: (Method, String),
        limit: Duration,
    ) -> Result<Reply, WorldError> {
        Ok(self.call(endpoint, client, message, limit).await.unwrap_or_else(Reply::from))
    }

    /// Connects to a service. Establishing the SSH connection has its own timeout.
    async fn dial(&self, endpoint: &Endpoint) -> Result<Box<dyn Stream>, HttpError> {
        let stream = self.batcher.machine.dial(&endpoint.host, endpoint.port).await;
        stream.map_err(|error| match error.kind() {
            ErrorKind::Other | ErrorKind::TimedOut => HttpError::other(error.to_string()),
            _ => HttpError::Absent,
        })
    }

    async fn call(
        &self,
        endpoint: &Endpoint,
        client: Option<Arc<ClientConfig>>,
        message: (Method, String),
        limit: Duration,
    ) -> Result<Reply, HttpError> {
        let stream = self.dial(endpoint).await?;
        let call = async {
            let speaks_tls = client.is_some();
            let mut connection = Connection::open(stream, endpoint, client).await?;
            let reply = connection.request(message).await;
            reply.map_err(|failure| if speaks_tls { failure.after_handshake() } else { failure })
        };
        self.within(limit, endpoint, call).await?
    }

    async fn within<F: Future>(
        &self,
        limit: Duration,
        at: &Endpoint,
        call: F,
    ) -> Result<F::Output, HttpError> {
        let key = format!("{} {}", self.host, at.authority());
        let silent = || self.clients.silent.lock().unwrap_or_else(PoisonError::into_inner);
        let since = silent().get(&key).copied().filter(|since| since.elapsed() < SILENCE);
        let result = tokio::time::timeout(scaled(since.map_or(limit, |_| limit / 5)), call).await;
        match result {
            Ok(_) => silent().remove(&key),
            Err(_) => silent().insert(key, since.unwrap_or_else(Instant::now)),
        };
        result.map_err(|_| http::timed_out(limit))
    }

    /// Parses a URL and builds the TLS client. The inner error is a problem with the files.
    async fn target(&self, url: &str, files: &Files) -> Result<Result<Target, String>, WorldError> {
        let no_url = || self.unknown(&format!("`{url}` is not a URL"));
        let endpoint = Endpoint::parse(url).ok_or_else(no_url)?;
        if !endpoint.tls {
            return Ok(Ok((endpoint, None)));
        }
        let key = (self.host.clone(), files.clone());
        if let Some(client) = self.clients.lock().get(&key) {
            return Ok(Ok((endpoint, Some(client.clone()))));
        }
        let mut contents = self.read(files).await?;
        Ok(tls_client::of(&mut contents, files).map(|client| {
            self.clients.lock().insert(key, client.clone());
            (endpoint, Some(client))
        }))
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::world::StepResults;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::super::machine::{Answers, Machine};
    use super::*;

    /// A host whose SSH connection takes longer than the response timeout.
    struct Slow {
        answers: bool,
    }

    #[async_trait::async_trait]
    impl Machine for Slow {
        async fn ask(&self, _: &[Query]) -> Result<Answers, WorldError> {
            Ok(Vec::new())
        }

        async fn act(
            &self,
            _: &[Vec<Op>],
            _: &[quorate_engine::world::Tracker],
        ) -> Vec<StepResults> {
            Vec::new()
        }

        async fn dial(&self, _: &str, _: u16) -> std::io::Result<Box<dyn Stream>> {
            tokio::time::sleep(3 * LIMIT).await;
            let (near, mut far) = tokio::io::duplex(1000);
            let answers = self.answers;
            tokio::spawn(async move {
                let _ = far.read(&mut [0; 1000]).await;
                if !answers {
                    tokio::time::sleep(9 * LIMIT).await;
                }
                far.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok").await
            });
            Ok(Box::new(near))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_excludes_ssh_setup_and_is_reported_as_failure() {
        let connection = Host { name: "infra0".into(), connection: "{}".into() };
        let get = async |answers| {
            let caller = Caller {
                host: connection.clone(),
                batcher: Arc::new(HostBatcher::new(Arc::new(Slow { answers }))),
                clients: Arc::default(),
                api: None,
                login: None,
                files: HashMap::new(),
            };
            caller.answer(&Query::Http { url: "http://127.0.0.1:2381/health".to_owned() }).await
        };
        let healthy = Reply::Http { status: 200, body: b"ok".as_slice().into() };
        assert_eq!(get(true).await.unwrap(), healthy);
        let late = Reply::failed("no answer within 10 seconds (see QUORATE_TIMEOUT_SCALE)");
        assert_eq!(get(false).await.unwrap(), late);
    }

    #[tokio::test(start_paused = true)]
    async fn silent_service_gets_the_whole_timeout_once_a_minute() {
        let batcher = Arc::new(HostBatcher::new(Arc::new(Slow { answers: false })));
        let host = Host { name: "infra0".into(), connection: "{}".into() };
        let caller = Caller {
            host,
            batcher,
            clients: Arc::default(),
            api: None,
            login: None,
            files: HashMap::new(),
        };
        let at = Endpoint::parse("https://a:2379").unwrap();
        for (pause, delay, waited) in [(0, 99, 10), (0, 99, 2), (60, 99, 10), (0, 1, 1), (0, 9, 9)]
        {
            tokio::time::sleep(Duration::from_secs(pause)).await;
            let start = Instant::now();
            let call = tokio::time::sleep(Duration::from_secs(delay));
            assert_eq!(caller.within(LIMIT, &at, call).await.is_ok(), delay == waited);
            assert_eq!(start.elapsed().as_secs(), waited);
        }
    }
}
