//! A kubeconfig on a host, as kubeadm or the kubelet writes it: with one cluster and one user.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_engine::world::WorldError;
use quorate_transport::services::Caller;
use quorate_transport::tls_client;
use rustls::ClientConfig;
use serde_json::Value as Json;

/// A parsed kubeconfig. It may contain a private key, so it cannot be printed.
pub(crate) struct Kubeconfig {
    path: String,
    document: Json,
}

impl Kubeconfig {
    /// Returns `None` if there is no such file. Parse errors are not reported, because they could
    /// quote the key.
    pub async fn read(caller: &Caller, path: &str) -> Result<Option<Kubeconfig>, WorldError> {
        let Some(bytes) = caller.read(&[path]).await?.pop().flatten() else { return Ok(None) };
        let document = quorate_engine::yaml::read(&String::from_utf8_lossy(&bytes));
        Ok(Some(Kubeconfig { path: path.to_owned(), document: document.unwrap_or_default() }))
    }

    /// Returns the URL of the API server.
    pub fn server(&self) -> Option<&str> {
        Some(self.document["clusters"][0]["cluster"]["server"].as_str()?.trim_end_matches('/'))
    }

    /// Returns the name of the user's entry.
    pub fn user(&self) -> Option<&str> {
        self.document["users"][0]["name"].as_str()
    }

    /// Returns the path of the client certificate, unless that is embedded.
    pub fn certificate_file(&self) -> Option<&str> {
        self.document["users"][0]["user"]["client-certificate"].as_str()
    }

    /// Also trusts these CAs, beside those that it embeds.
    pub fn trust(&mut self, cas: &[u8]) {
        let field = "/clusters/0/cluster/certificate-authority-data";
        let Some(embedded) = self.document.pointer_mut(field) else { return };
        let own = embedded.as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
        let all = [&own.unwrap_or_default(), b"\n".as_slice(), cas].concat();
        *embedded = BASE64_STANDARD.encode(all).into();
    }

    /// Builds a TLS client, or says what is wrong with the files.
    pub async fn client(&self, caller: &Caller) -> Result<Arc<ClientConfig>, String> {
        let cluster = &self.document["clusters"][0]["cluster"];
        let user = &self.document["users"][0]["user"];
        let ((ca, ca_name), (certificate, certificate_name), (key, key_name)) = tokio::try_join!(
            self.pem(caller, cluster, "certificate-authority"),
            self.pem(caller, user, "client-certificate"),
            self.pem(caller, user, "client-key"),
        )?;
        tls_client::of(&mut [ca, certificate, key], &[ca_name, certificate_name, key_name])
    }

    /// Returns the content of a field that is embedded or names a file, and its name in messages.
    async fn pem(
        &self,
        caller: &Caller,
        entry: &Json,
        field: &str,
    ) -> Result<(Option<Arc<[u8]>>, String), String> {
        if let Some(path) = entry[field].as_str() {
            let mut files = caller.read(&[path]).await.map_err(|error| error.detail)?;
            return Ok((files.pop().flatten(), path.to_owned()));
        }
        let encoded = entry[format!("{field}-data")].as_str();
        let content = encoded.and_then(|text| BASE64_STANDARD.decode(text).ok()).map(Arc::from);
        Ok((content, format!("{field}-data in {}", self.path)))
    }
}
