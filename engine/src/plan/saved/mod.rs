//! Saves a plan and all of its inputs in one file, without plaintext secrets.
//!
//! Because `plan::make` is pure, a saved plan is applied by recomputing it from the saved inputs
//! and the state, and comparing the result with the saved plan. `show` displays the saved plan
//! directly and needs no identity. The schedule is not stored: it would be a second format that
//! could contradict the first.
//!
//! Each sensitive value is replaced by an index into a list, which is sealed as a whole. Files that
//! contain a sensitive value are sealed along with it.

mod file;
mod viewable;

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use zeroize::Zeroizing;

use crate::config::{FileSnapshot, MemoryFiles, UnsealMethods};
use crate::diag::Diagnostic;
use crate::evaluation::Inputs;
use crate::observed::Observed;
use crate::plan::{Plan, StateAccess};
use crate::scope::PlanOptions;
use crate::state::{QuorateVersion, RecipientChange, State, version};
use crate::value::{Text, Value, with_plaintext_secrets, with_secrets};
use file::Kind;

pub use file::PlanFileError;
pub use viewable::{Viewable, read_viewable, write_offline};

/// The contents of a plan file.
pub struct Contents<'a> {
    /// The inputs of the plan.
    pub inputs: &'a Inputs,
    /// The files that functions read during planning.
    pub files: &'a FileSnapshot,
    /// The state that the plan is based on.
    pub state: &'a State,
    /// The observations.
    pub observed: &'a Observed,
    /// The plan.
    pub plan: &'a Plan,
    /// Additional data for rendering the plan, in the caller's format. Must not contain secrets.
    pub review: Json,
}

/// Encrypts data for the recipients who may apply the plan.
pub type Seal<'a> = dyn Fn(&[u8]) -> Result<String, Box<Diagnostic>> + 'a;

/// The document in a plan file. Parts with sensitive values are parsed lazily, once it is known
/// whether those values can be unsealed.
#[derive(Debug, Serialize, Deserialize)]
pub struct Saved {
    /// The Quorate version that created the plan.
    pub quorate_version: QuorateVersion,
    /// The time of the plan, in Unix seconds.
    pub now: i64,
    state: Base,
    texts: Texts,
    variables: Json,
    observed: Json,
    plan: Json,
    /// The additional data that was given to [`write()`].
    pub review: Json,
    /// The identities that unseal the sealed part, if the configuration specifies them.
    pub opening: UnsealMethods,
    /// The sealed part, if there is one.
    pub sealed: Option<String>,
}

/// The part of a document that is sealed.
#[derive(Default, Serialize, Deserialize)]
struct Sealed {
    secrets: Vec<Value>,
    texts: Texts,
}

/// File contents by path.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Texts {
    /// The configuration with all modules.
    config: BTreeMap<String, String>,
    /// The files that functions read, in Base64.
    files: BTreeMap<String, String>,
}

/// Identifies the state that a plan was created from.
#[derive(Debug, Serialize, Deserialize)]
struct Base {
    lineage: String,
    serial: u64,
    /// The digest of each object, output and removed CA, keyed by what messages call it.
    versions: BTreeMap<String, String>,
}

impl Base {
    fn of(state: &State) -> Base {
        let objects = state.all_objects().map(|(addr, object)| (addr.to_string(), version(object)));
        let outputs =
            state.outputs.iter().map(|(name, output)| (format!("output {name}"), version(output)));
        let removed_cas = state.removed_cas.iter();
        let removed_cas = removed_cas.map(|ca| (format!("removed CA {}", ca.name), version(ca)));
        let versions = objects.chain(outputs).chain(removed_cas).collect();
        Base { lineage: state.lineage.clone(), serial: state.serial, versions }
    }
}

/// Serializes a plan and its inputs.
///
/// # Errors
/// Fails if a sensitive value cannot be sealed.
pub fn write(contents: &Contents<'_>, seal: &Seal<'_>) -> Result<Vec<u8>, Box<Diagnostic>> {
    let bug = |reason: &dyn std::fmt::Display| {
        Box::new(Diagnostic::bug("Cannot save plan", format!("Invalid plan file: {reason}.")))
    };
    let Contents { inputs, files, state, observed, plan, review } = contents;
    let mut secrets = Vec::new();
    let parts = || {
        let variables = serde_json::to_value(&inputs.variables)?;
        Ok((variables, serde_json::to_value(observed)?, serde_json::to_value(plan)?))
    };
    let (variables, observed, plan) =
        with_secrets(&mut secrets, parts).map_err(|error: serde_json::Error| bug(&error))?;
    let (texts, hidden) = split_by_secrecy(inputs, files, &secrets);
    let sealed = Sealed { secrets, texts: hidden };
    let opening = inputs.config.settings.seal.as_ref().map(|seal| seal.unseal.clone());
    let document = Saved {
        quorate_version: QuorateVersion::running(),
        now: inputs.now,
        state: Base::of(state),
        texts,
        variables,
        observed,
        plan,
        review: review.clone(),
        opening: opening.unwrap_or_default(),
        sealed: sealed.text().map_err(|error| bug(&error))?.map(|text| seal(&text)).transpose()?,
    };
    let bytes = file::wrap(Kind::Applicable, &document).map_err(|error| bug(&error))?;
    // Each form of a large plan takes much memory, so only one exists at a time.
    drop(document);
    // Detect nesting that is too deep for the parser now, rather than at apply time.
    read(&bytes).map_err(|reason| bug(&reason))?;
    read_viewable(&bytes).map_err(|reason| bug(&reason))?;
    Ok(bytes)
}

/// Splits files into those stored in plaintext and those sealed because they may contain a secret.
fn split_by_secrecy(inputs: &Inputs, files: &FileSnapshot, secrets: &[Value]) -> (Texts, Texts) {
    let sources = inputs.config.sources.iter();
    let sources = sources.map(|source| (source.name.to_string(), source.text.to_string()));
    let (hidden, config) =
        sources.partition(|(_, text)| secrets.iter().any(|secret| occurs_in(secret, text)));
    let contents = files.contents.iter();
    let files = contents.map(|(path, bytes)| (path.clone(), STANDARD.encode(bytes))).collect();
    let files_may_be_secret = !secrets.is_empty() || mentions_secrets(inputs);
    if files_may_be_secret {
        (Texts { config, ..Texts::default() }, Texts { config: hidden, files })
    } else {
        (Texts { config, files }, Texts { config: hidden, ..Texts::default() })
    }
}

/// Returns true if any part of `value` occurs in `text`.
fn occurs_in(value: &Value, text: &str) -> bool {
    match value.bare() {
        Value::String(part) => !part.is_empty() && text.contains(part.trim()),
        Value::Number(number) => text.contains(&number.to_string()),
        other => other.parts().any(|part| occurs_in(part, text)),
    }
}

/// Returns true if anything is declared sensitive, in which case any file that the configuration
/// reads may be secret.
fn mentions_secrets(inputs: &Inputs) -> bool {
    let declared = inputs.config.modules.values().any(|module| {
        module.variables.values().any(|variable| variable.sensitive)
            || module.outputs.values().any(|output| output.sensitive)
    });
    declared || inputs.config.sources.iter().any(|text| text.text.contains("sensitive("))
}

impl Sealed {
    /// Returns the plaintext to seal, or `None` if there are no secrets.
    fn text(&self) -> serde_json::Result<Option<Zeroizing<Vec<u8>>>> {
        let Sealed { secrets, texts: Texts { config, files } } = self;
        if secrets.is_empty() && config.is_empty() && files.is_empty() {
            return Ok(None);
        }
        with_plaintext_secrets(|| serde_json::to_vec(self)).map(|text| Some(Zeroizing::new(text)))
    }
}

/// The inputs from which a saved plan is recomputed.
pub struct SavedInputs {
    /// The configuration.
    pub config: MemoryFiles,
    /// The files that functions read.
    pub files: FileSnapshot,
    /// The values of the root module's variables.
    pub variables: BTreeMap<Text, Value>,
    /// The observations.
    pub observed: Observed,
    /// The options of the plan.
    pub options: PlanOptions,
    /// The time of the plan, in Unix seconds.
    pub now: i64,
    secrets: Vec<Value>,
}

/// Reads a saved plan in order to apply it, and checks its digest.
pub fn read(bytes: &[u8]) -> Result<Saved, PlanFileError> {
    if file::kind(bytes) == Some(Kind::Offline) {
        return Err(PlanFileError::Offline);
    }
    file::unwrap(bytes)
}

/// How the state has changed since a plan was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateChange {
    /// The state has a different lineage.
    Lineage,
    /// Objects and outputs that were changed, added or removed, by name.
    Contents(Vec<String>),
}

/// Reads a part of the document.
fn part<'d, T: Deserialize<'d>>(json: &'d Json, name: &'static str) -> Result<T, PlanFileError> {
    T::deserialize(json).map_err(|_| PlanFileError::Malformed(name))
}

impl Saved {
    /// Returns the change of recipients that was reviewed.
    pub fn recipients(&self) -> Result<Option<RecipientChange>, PlanFileError> {
        part(&self.plan["recipients"], "recipients")
    }

    /// Returns the signing keys and the other access to the state that were reviewed.
    pub fn state_access(&self) -> Result<StateAccess, PlanFileError> {
        let access: Option<StateAccess> = part(&self.plan["state_access"], "state_access")?;
        Ok(access.unwrap_or_default())
    }

    /// Compares a state with the one that the plan is based on.
    pub fn state_change(&self, state: &State) -> Option<StateChange> {
        let saved = &self.state;
        let current = Base::of(state);
        // A state that was never written is given a new lineage each time.
        let was_written = saved.serial > 0;
        if was_written && saved.lineage != current.lineage {
            return Some(StateChange::Lineage);
        }
        let changed: Vec<String> = differing(&saved.versions, &current.versions).cloned().collect();
        (!changed.is_empty()).then_some(StateChange::Contents(changed))
    }

    /// Returns the inputs for recomputing the plan. `opened` is the unsealed secret part.
    pub fn saved_inputs(&self, opened: Option<&[u8]>) -> Result<SavedInputs, PlanFileError> {
        let Saved { texts, variables, observed, plan, now, .. } = self;
        let malformed = |_| PlanFileError::Malformed("seal");
        let sealed: Sealed =
            opened.map_or(Ok(Sealed::default()), serde_json::from_slice).map_err(malformed)?;
        let mut secrets = sealed.secrets;
        let (variables, observed) = with_secrets(&mut secrets, || -> Result<_, PlanFileError> {
            Ok((part(variables, "variables")?, part(observed, "observations")?))
        })?;
        let file = |(path, text): (&String, &String)| -> Option<(_, Arc<[u8]>)> {
            Some((path.clone(), STANDARD.decode(text).ok()?.into()))
        };
        let contents = texts.files.iter().chain(&sealed.texts.files).map(file);
        let contents = contents.collect::<Option<_>>().ok_or(PlanFileError::Malformed("files"))?;
        let config = texts.config.iter().chain(&sealed.texts.config);
        Ok(SavedInputs {
            config: config.map(|(path, text)| (path, text.as_str())).collect(),
            files: FileSnapshot { contents },
            variables,
            observed,
            options: part(&plan["options"], "options")?,
            now: *now,
            secrets,
        })
    }

    /// Compares a recomputed plan with the saved one.
    ///
    /// # Errors
    /// Returns the name of an object or output that differs.
    pub fn verify(&self, plan: &Plan, saved_inputs: &SavedInputs) -> Result<(), String> {
        let mut secrets = saved_inputs.secrets.clone();
        // The summary asks for `cert issue` before the apply, which must not invalidate the plan.
        let clients = part(&self.plan["clients"], "clients").unwrap_or_default();
        // The findings are not among the saved observations.
        let failures = part(&self.plan["failures"], "failures").unwrap_or_default();
        let involved_members =
            part(&self.plan["involved_members"], "involved_members").unwrap_or_default();
        let plan = Plan { clients, failures, involved_members, ..plan.clone() };
        let recomputed =
            with_secrets(&mut secrets, || serde_json::to_value(&plan)).unwrap_or_default();
        if recomputed == self.plan {
            return Ok(());
        }
        let saved_parts = named_parts(&self.plan);
        let recomputed_parts = named_parts(&recomputed);
        let first_difference = differing(&saved_parts, &recomputed_parts).next().cloned();
        Err(first_difference.unwrap_or_else(|| "the plan".to_owned()))
    }
}

/// The objects and outputs of a plan by name.
fn named_parts(plan: &Json) -> BTreeMap<String, &Json> {
    let objects = plan["objects"].as_array().into_iter().flatten();
    let objects = objects.filter_map(|object| Some((object["addr"].as_str()?.to_owned(), object)));
    let outputs = plan["outputs"].as_object().into_iter().flatten();
    objects.chain(outputs.map(|(name, output)| (format!("output {name}"), output))).collect()
}

/// The names whose values differ between two maps.
fn differing<'n, V: PartialEq>(
    then: &'n BTreeMap<String, V>,
    now: &'n BTreeMap<String, V>,
) -> impl Iterator<Item = &'n String> {
    let changed = then.iter().filter(|(name, value)| now.get(*name) != Some(value));
    let added = now.iter().filter(|(name, _)| !then.contains_key(*name));
    changed.chain(added).map(|(name, _)| name)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use serde_json::json;

    use crate::world::{Ask, Host, Op, Query, WaitCondition};

    #[test]
    fn serialization_includes_requests_conditions_and_queries() {
        let host = Host { name: "h".into(), connection: "{}".into() };
        let what = || "same description".to_owned();
        let call = |endpoint: &str| Op::Call { request: json!(endpoint), what: what() };
        let wait = |condition: &str, url: &str| {
            let query = Query::Http { url: url.to_owned() };
            let asks = vec![Ask { host: host.clone(), query }];
            Op::Await {
                condition: WaitCondition(json!(condition)),
                what: what(),
                asks,
                progress: Vec::new(),
                limit: Duration::ZERO,
                retry: None,
            }
        };
        let all = [call("a"), call("b"), wait("a", "a"), wait("b", "a"), wait("a", "b")];
        let written: BTreeSet<String> =
            all.iter().map(|op| serde_json::to_string(op).unwrap()).collect();
        assert_eq!(written.len(), all.len());
    }
}
