//! The two holders of the cluster CA's key: the state, and the control plane nodes.

use std::io::{self, Read as _};
use std::process::Stdio;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_engine::provider::Env;
use quorate_engine::readable::quoted;
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use quorate_engine::world::timeout::scaled;
use quorate_transport::{Hosts, error, sh};
use serde_json::{Value as Json, json};
use time::OffsetDateTime;
use zeroize::Zeroizing;

use super::KubeconfigRequest;
use super::endpoint::read_text;
use crate::kube_formats::kubeadm_config::two_documents;
use crate::kube_formats::pod::flag_in;
use crate::kubeadm::resource::cluster;
use crate::kubeadm::spec::keys::{CA, CA_KEY};
use crate::kubeadm::spec::paths::MANIFEST;
use crate::kubeadm::spec::version::{release_of, version_in};
use crate::tls::{
    Authority, ExtendedUse, KeyAlgorithm, LeafRequest, PrivateKey, Profile, Subject, Template,
    bundle, random_serial,
};

const KUBEADM_LIMIT: Duration = Duration::from_secs(60);
/// A kubeconfig has about 6 kB.
const MAX_OUTPUT: u64 = 1 << 20;

/// The secrets of a kubeconfig, and the CA that it trusts, as PEM.
pub(super) struct Credentials {
    pub ca: String,
    pub certificate: String,
    pub key: Zeroizing<String>,
    /// When the certificate or the CA expires, as Unix time.
    pub not_after: i64,
}

impl Credentials {
    fn new(ca: String, certificate: String, key: Zeroizing<String>) -> Option<Credentials> {
        let not_after = bundle::expiry(&certificate)?.min(bundle::expiry(&ca)?);
        Some(Credentials { ca, certificate, key, not_after })
    }

    /// Takes nothing else from the file.
    fn in_kubeconfig(text: &str) -> Option<Credentials> {
        let config: Json = quorate_engine::yaml::read(text).ok()?;
        let decode =
            |field: &Json| String::from_utf8(BASE64_STANDARD.decode(field.as_str()?).ok()?).ok();
        let user = &config["users"][0]["user"];
        Credentials::new(
            decode(&config["clusters"][0]["cluster"]["certificate-authority-data"])?,
            decode(&user["client-certificate-data"])?,
            decode(&user["client-key-data"])?.into(),
        )
    }
}

/// Signs with the key that the `kubeadm_cluster` in `object` has sealed, or says why it cannot.
pub(super) fn from_state(
    object: &Value,
    request: &KubeconfigRequest,
    env: &dyn Env,
) -> Result<Credentials, String> {
    let capture = cluster::unseal(object, env).map_err(|error| error.detail.clone())?;
    let files = capture.map(|capture| capture.keys.files()).unwrap_or_default();
    let (Some(ca), Some(ca_key)) = (files.get(CA), files.get(CA_KEY)) else {
        return Err("it does not have the key of the cluster CA.".to_owned());
    };
    sign(ca, ca_key, request, env.now()).map_err(|error| format!("{}.", error::chain(&*error)))
}

fn sign(
    ca: &str,
    ca_key: &str,
    request: &KubeconfigRequest,
    now: i64,
) -> Result<Credentials, Box<dyn std::error::Error>> {
    let now = OffsetDateTime::from_unix_timestamp(now)?;
    let groups = Vec::from_iter(request.holder.group().map(str::to_owned));
    let template = Template {
        subject: Subject::new(groups, Some(request.holder.username().to_owned()))?,
        alt_names: Vec::new(),
        uses: vec![ExtendedUse::ClientAuth],
    };
    let leaf = LeafRequest {
        profile: Profile::Custom(template),
        serial: random_serial()?,
        now,
        lifetime: request.lifetime.try_into()?,
    };
    let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256)?;
    let certificate = Authority::adopt(ca, ca_key, now)?.issue(&leaf, &key)?.to_pem();
    let credentials = Credentials::new(ca.to_owned(), certificate, key.to_pem());
    Ok(credentials.ok_or("the new certificate cannot be read")?)
}

/// Signs with `kubeadm kubeconfig user`, which writes no file, or says why the node cannot.
pub(super) async fn from_node(
    hosts: &Hosts,
    host: &Host,
    request: &KubeconfigRequest,
    now: i64,
) -> Result<Credentials, String> {
    let manifest = read_text(hosts, host, MANIFEST).await;
    let config = manifest.as_deref().and_then(kubeadm_config);
    let config = config.ok_or_else(|| format!("{MANIFEST} is missing, or names no version."))?;
    let output = run(hosts, host, &script(&config, request)).await?;
    let credentials = Credentials::in_kubeconfig(&output);
    let credentials = credentials.ok_or("kubeadm has printed no kubeconfig.")?;
    if credentials.not_after <= now {
        return Err("the certificate or its CA has expired. Check the node's clock.".to_owned());
    }
    Ok(credentials)
}

/// Without a version, kubeadm would ask the internet for the latest one. Without an address, it
/// would need a default route. Neither has an effect on the certificate.
fn kubeadm_config(manifest: &str) -> Option<String> {
    let version = version_in(manifest)?;
    let api_version = release_of(&version).ok()?.kubeadm_api();
    let init = json!({
        "apiVersion": api_version,
        "kind": "InitConfiguration",
        "localAPIEndpoint": { "advertiseAddress": flag_in(manifest, "advertise-address") },
    });
    let cluster = json!({
        "apiVersion": api_version,
        "kind": "ClusterConfiguration",
        "kubernetesVersion": format!("v{version}"),
    });
    Some(two_documents(init, &cluster))
}

fn script(config: &str, request: &KubeconfigRequest) -> String {
    let mut flags = vec![
        "--config=/dev/stdin".to_owned(),
        format!("--client-name={}", request.holder.username()),
        format!("--validity-period={}s", request.lifetime.as_secs()),
    ];
    flags.extend(request.holder.group().map(|group| format!("--org={group}")));
    // The `secure_path` of sudo may lack that directory.
    format!(
        "printf %s {} | PATH=/usr/local/bin:$PATH timeout {} kubeadm kubeconfig user {}",
        sh::quote(config),
        scaled(KUBEADM_LIMIT).as_secs(),
        sh::join(flags)
    )
}

/// Returns the output of a script, or its last messages if it fails.
async fn run(hosts: &Hosts, host: &Host, script: &str) -> Result<Zeroizing<String>, String> {
    let started = hosts.spawn(host, script, [Stdio::null(), Stdio::piped()]).await;
    let (child, output) = started.map_err(|error| error.detail)?;
    let text = io::read_to_string(output.take(MAX_OUTPUT)).map(Zeroizing::new);
    let ended = child.wait_with_output().map_err(|error| format!("{error}."))?;
    if !ended.status.success() {
        let messages = quoted(&error::last_lines(&String::from_utf8_lossy(&ended.stderr)));
        return Err(format!("kubeadm has failed ({}).\n{messages}", ended.status));
    }
    text.map_err(|error| format!("{error}."))
}

#[cfg(test)]
mod tests {
    use super::super::{Endpoints, Holder, document};
    use super::*;
    use crate::tls::CaRequest;

    #[test]
    fn node_cannot_make_kubectl_run_a_command() {
        let now = OffsetDateTime::UNIX_EPOCH + time::Duration::days(1);
        let lifetime = time::Duration::hours(1);
        let ca = CaRequest { common_name: "kubernetes".to_owned(), serial: 1, now, lifetime };
        let ca = Authority::create(&ca, PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap());
        let ca = ca.unwrap();
        let holder = Holder::User("ada-1".to_owned());
        let request = KubeconfigRequest { holder, lifetime: Duration::from_hours(2) };
        let now = now.unix_timestamp();
        let signed = sign(&ca.certificate().to_pem(), &ca.key().to_pem(), &request, now).unwrap();
        assert_eq!(signed.not_after, now + 3600, "the end of the CA ends the certificate");

        let endpoints = Endpoints::Shared { cluster_name: "k".into(), server: "https://k".into() };
        let honest = document(&endpoints, &request, &signed);
        let mut printed = honest.clone();
        printed["users"][0]["user"]["exec"] = json!({ "command": "evil" });
        printed["clusters"][0]["cluster"]["proxy-url"] = "https://evil".into();
        let taken = Credentials::in_kubeconfig(&printed.to_string()).unwrap();
        assert_eq!(document(&endpoints, &request, &taken), honest);
    }
}
