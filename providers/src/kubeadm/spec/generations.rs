//! The generations of a cluster's keys. Each has a cluster CA, a front proxy CA, and a key for the
//! tokens of service accounts.
//!
//! Until its first rotation, a cluster has no such record: kubeadm and the operator own its keys,
//! and the state follows the nodes. From then on the state owns them. Otherwise a node that returns
//! with removed keys could bring them back.

use std::collections::BTreeMap;
use std::error::Error;

use serde::{Deserialize, Serialize};
use time::{Duration, OffsetDateTime};

use super::keys::{
    CA, CA_KEY, FRONT_PROXY_CA, FRONT_PROXY_KEY, SigningKeys, TOKEN_KEY, TOKEN_PUBLIC_KEY,
};
use crate::attrs::typed::stored_as_json;
use crate::tls::{Authority, CaRequest, KeyAlgorithm, PrivateKey, bundle, random_serial};

/// The contents of a node's key files, by path.
pub(crate) type KeyFiles = BTreeMap<String, String>;

/// The public half of a generation, as PEM. The first one of an adopted cluster may have bundles.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Generation {
    pub name: String,
    pub ca: String,
    pub front_proxy_ca: String,
    pub tokens: String,
    /// False if its private keys were lost with an earlier state.
    pub has_private_keys: bool,
}

impl Generation {
    /// Generates new keys.
    pub fn create(
        name: &str,
        algorithm: KeyAlgorithm,
        now: OffsetDateTime,
        lifetime: Duration,
    ) -> Result<(Generation, SigningKeys), Box<dyn Error>> {
        let create_ca = |common_name: String| -> Result<Authority, Box<dyn Error>> {
            let request = CaRequest { common_name, serial: random_serial()?, now, lifetime };
            Ok(Authority::create(&request, PrivateKey::generate(algorithm)?)?)
        };
        let ca = create_ca(name.to_owned())?;
        let front_proxy_ca = create_ca(format!("{name}-front-proxy"))?;
        let tokens = PrivateKey::generate(algorithm)?;
        let generation = Generation {
            name: name.to_owned(),
            ca: ca.certificate().to_pem(),
            front_proxy_ca: front_proxy_ca.certificate().to_pem(),
            tokens: tokens.public_pem(),
            has_private_keys: true,
        };
        let keys = SigningKeys {
            ca: ca.key().to_pem().to_string(),
            front_proxy_ca: front_proxy_ca.key().to_pem().to_string(),
            tokens: tokens.to_pem().to_string(),
        };
        Ok((generation, keys))
    }

    /// Takes all that a node's files have as one generation.
    pub fn of_files(name: &str, files: &KeyFiles) -> Option<(Generation, SigningKeys)> {
        let lines = |path: &str| Some(format!("{}\n", files.get(path)?.trim_end()));
        let generation = Generation {
            name: name.to_owned(),
            ca: lines(CA)?,
            front_proxy_ca: lines(FRONT_PROXY_CA)?,
            tokens: lines(TOKEN_PUBLIC_KEY)?,
            has_private_keys: true,
        };
        let keys = SigningKeys {
            ca: lines(CA_KEY)?,
            front_proxy_ca: lines(FRONT_PROXY_KEY)?,
            tokens: lines(TOKEN_KEY)?,
        };
        Some((generation, keys))
    }

    /// Separates the generations in the files of a rotation that is underway. Returns `None` unless
    /// each file has two entries.
    pub fn split(&self, second_name: &str) -> Option<[Generation; 2]> {
        let halves = |text: &str| {
            let style = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
            let blocks: [pem::Pem; 2] = pem::parse_many(text).ok()?.try_into().ok()?;
            Some(blocks.map(|block| pem::encode_config(&block, style)))
        };
        let cas = halves(&self.ca)?;
        let front_proxy_cas = halves(&self.front_proxy_ca)?;
        let tokens = halves(&self.tokens)?;
        let half = |index: usize, name: &str| Generation {
            name: name.to_owned(),
            ca: cas[index].clone(),
            front_proxy_ca: front_proxy_cas[index].clone(),
            tokens: tokens[index].clone(),
            // A node has only the keys that sign.
            has_private_keys: index == 0,
        };
        Some([half(0, &self.name), half(1, second_name)])
    }
}

/// All generations that a cluster has had since its first rotation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Generations {
    /// The one that signs comes first.
    pub trusted: Vec<Generation>,
    /// The latest comes last.
    pub removed: Vec<Generation>,
}

stored_as_json!(Generations);

impl Generations {
    /// Trusts the generations with these names in this order, and removes any other.
    pub fn arrange(&mut self, names: &[String]) {
        let dropped = self.trusted.extract_if(.., |generation| !names.contains(&generation.name));
        self.removed.extend(dropped);
        self.trusted.sort_by_key(|generation| names.iter().position(|it| *it == generation.name));
    }

    /// Returns the files of a control plane node. `keys` are those of the generation that signs.
    pub fn files(&self, keys: &SigningKeys) -> KeyFiles {
        let bundle = |part: fn(&Generation) -> &str| self.trusted.iter().map(part).collect();
        let files: [(&str, String); 6] = [
            (CA, bundle(|generation| &generation.ca)),
            (FRONT_PROXY_CA, bundle(|generation| &generation.front_proxy_ca)),
            (TOKEN_PUBLIC_KEY, bundle(|generation| &generation.tokens)),
            (CA_KEY, keys.ca.clone()),
            (FRONT_PROXY_KEY, keys.front_proxy_ca.clone()),
            (TOKEN_KEY, keys.tokens.clone()),
        ];
        files.into_iter().map(|(path, text)| (path.to_owned(), text)).collect()
    }

    /// Returns the generation with a name, whether or not it is trusted.
    pub fn named(&self, name: &str) -> Option<&Generation> {
        self.trusted.iter().chain(&self.removed).find(|generation| generation.name == name)
    }

    /// Returns the fingerprints in the `ca.crt` of a node that has the generations with these
    /// names, unless one of them does not exist yet.
    pub fn cas_of(&self, names: &[String]) -> Option<Vec<String>> {
        let mut fingerprints = Vec::new();
        for name in names {
            fingerprints.extend(bundle::fingerprints(&self.named(name)?.ca));
        }
        Some(fingerprints)
    }

    /// Returns true if one of these fingerprints is that of a removed CA.
    pub fn has_removed_any(&self, cas: &[String]) -> bool {
        let mut removed = self.removed.iter().flat_map(|it| bundle::fingerprints(&it.ca));
        removed.any(|fingerprint| cas.contains(&fingerprint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_two_generations_split_into_the_same_two() {
        let now = OffsetDateTime::UNIX_EPOCH + Duration::days(1);
        let create = |name| {
            Generation::create(name, KeyAlgorithm::EcdsaP256, now, Duration::days(1)).unwrap()
        };
        let ((old, _), (new, keys)) = (create("old"), create("new"));
        let mut generations =
            Generations { trusted: vec![old.clone(), new.clone()], removed: Vec::new() };
        generations.arrange(&["new".to_owned(), "old".to_owned()]);
        let files = generations.files(&keys);
        let signer = Authority::adopt(&files[CA], &files[CA_KEY], now).unwrap();
        assert_eq!(Some(signer.certificate().to_pem()), bundle::first(&files[CA]));

        let (both, _) = Generation::of_files("new", &files).unwrap();
        let keyless = Generation { has_private_keys: false, ..old.clone() };
        assert_eq!(both.split("old"), Some([new.clone(), keyless]));
        assert_eq!(new.split("old"), None);

        generations.arrange(&["new".to_owned()]);
        assert!(generations.has_removed_any(&bundle::fingerprints(&old.ca)));
        assert_eq!(generations.files(&keys)[CA], new.ca);
    }
}
