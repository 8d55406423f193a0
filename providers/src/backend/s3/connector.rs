//! Applies the [`limits`] to the requests of `object_store`.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use futures_util::StreamExt as _;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};

use crate::backend::limits;

/// Connects a client that refuses an endless reply. `object_store` would read it into memory, even
/// as the text of an error.
#[derive(Clone, Copy, Debug, Default)]
pub struct Connector {
    /// How often to retry while the server has never answered, if not as often as otherwise.
    pub(in crate::backend) retries_of_first_contact: Option<u32>,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(LimitedClient {
            client: ReqwestConnector::default().connect(options)?,
            retries_of_first_contact: self.retries_of_first_contact,
            has_answered: AtomicBool::new(false),
            failures: AtomicU32::new(0),
        }))
    }
}

#[derive(Debug)]
struct LimitedClient {
    client: HttpClient,
    retries_of_first_contact: Option<u32>,
    has_answered: AtomicBool,
    failures: AtomicU32,
}

impl LimitedClient {
    fn counted(&self, error: HttpError) -> HttpError {
        if self.has_answered.load(Ordering::Relaxed) {
            return error;
        }
        let retries = self.failures.fetch_add(1, Ordering::Relaxed);
        if self.retries_of_first_contact.is_some_and(|limit| retries >= limit) {
            return without_retry(error);
        }
        error
    }
}

/// `object_store` never retries an error of this kind.
fn without_retry(error: impl std::error::Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}

#[async_trait::async_trait]
impl HttpService for LimitedClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.client.execute(request).await.map_err(|error| self.counted(error))?;
        self.has_answered.store(true, Ordering::Relaxed);
        let (head, body) = response.into_parts();
        let mut parts = body.bytes_stream();
        let mut reply = Vec::new();
        while let Some(part) = parts.next().await {
            limits::append(&mut reply, &part?).map_err(without_retry)?;
        }
        Ok(HttpResponse::from_parts(head, reply.into()))
    }
}
