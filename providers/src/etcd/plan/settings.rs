//! Resolves and checks a member's configuration, and derives its attributes and files from it.
//! Nothing here depends on the condition of a cluster.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::{Role, Schema};
use quorate_engine::provider::{PlanRequest, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::Content;

use super::{open_listeners, preflight};
use crate::attrs::typed::Names;
use crate::etcd::runner::{Runner, StartupFile, systemd};
use crate::etcd::spec::flags::EtcdMember;
use crate::etcd::spec::lint::advisories;
use crate::etcd::spec::member::{self, Inputs, Lifecycle};
use crate::host::files::{self, WantedFile};
use crate::{attrs, lint};

/// A member's URLs, which are derived from its other attributes.
const URLS: [&str; 3] =
    [Names::<Lifecycle>::client_url, Names::<Lifecycle>::peer_url, Names::<Lifecycle>::health_url];

/// The configuration of a member whose settings are all known.
pub(crate) struct Settings {
    /// The proposed object, with the defaults that depend on its host.
    pub wanted: Value,
    /// The member, with the flags for a bootstrap.
    pub member: EtcdMember,
    pub inputs: Inputs,
    /// The files that start the member. The first has etcd's flags.
    pub startup_files: Vec<StartupFile>,
    pub warnings: Vec<Diagnostic>,
}

impl Settings {
    /// Resolves a member's settings. `established` is the member that it continues or replaces.
    ///
    /// # Errors
    /// A setting is invalid, or the host cannot run a new member.
    pub fn of(
        runner: &dyn Runner,
        config: &Value,
        proposed: &Value,
        established: Option<&Value>,
    ) -> Result<Settings, Refusal> {
        let resolved = runner.resolve(config, proposed)?;
        // A token that is not known becomes null. Only a bootstrap sets a new one.
        let token = Lifecycle::cluster_token(Lifecycle::of(&resolved).cluster_token());
        let wanted = attrs::with(&resolved, [token]);
        let member = runner.member(&wanted)?;
        let inputs = Inputs::read(&wanted)?;
        let mut warnings = lint::warnings(&member::findings(&member, &inputs))?;
        warnings.extend(open_listeners::check(
            runner,
            &member,
            &inputs.override_flags,
            established,
        )?);

        // A problem with the host refuses a new member, but only warns about an established one.
        let unit = established.and_then(systemd::unit_of);
        warnings.extend(preflight::for_member(config, &member, unit).judge(established)?);

        // kubeadm's default images always lag, so only `status` reports an installed release.
        let keeps_release =
            established.is_some_and(|old| attrs::same(old, &wanted, &[runner.version_attr()]));
        if !keeps_release && let Ok(release) = member.image.tag.parse() {
            warnings.extend(advisories(&release).as_ref().map(lint::diagnostic));
        }

        let startup_files = runner.startup_files(&wanted)?;
        Ok(Settings { wanted, member, inputs, startup_files, warnings })
    }
}

/// Returns the `wanted` object with the URLs of `member`, and the `texts` of its startup files.
pub(crate) fn with_derived(
    wanted: &Value,
    member: &EtcdMember,
    startup_files: &[StartupFile],
    texts: &[String],
) -> Value {
    let mut derived = vec![
        Lifecycle::client_url(member.client_url()),
        Lifecycle::peer_url(member.peer_url()),
        Lifecycle::health_url(member::health_url(member)),
        Lifecycle::restarted_for(member.restarted_for.clone()),
    ];
    for (file, text) in startup_files.iter().zip(texts) {
        derived.push((file.attr, text.as_str().into()));
    }
    attrs::with(wanted, derived)
}

/// Returns the planned object of a member that has unknown settings.
///
/// # Errors
/// Only a new voter may have them, because every other case is selected by comparing its settings
/// with the host and the cluster.
pub(crate) fn with_unknowns(
    runner: &dyn Runner,
    schema: &Schema,
    request: &PlanRequest<'_>,
) -> Result<Value, Refusal> {
    if request.prior.is_some() {
        let summary = "The settings of a running member are not known yet";
        let detail = "Some settings of this running member are known only after other objects are \
                      applied. Apply those first with `-target`, then plan again.";
        return Err(Diagnostic::error(summary, detail).into());
    }
    if member::is_learner(request.proposed) {
        let detail = "The settings of a learner must be known at plan time.".to_owned();
        return Err(attrs::invalid("learner", detail));
    }

    // Whatever is derived from the settings is unknown too: URLs, file contents and defaults.
    let startup_files = runner.startup_files(request.proposed)?;
    let defaulted = schema.attrs.iter().filter(|attr| attr.role == Role::OptionalComputed);
    let mut derived = URLS.to_vec();
    derived.extend(startup_files.iter().map(|file| file.attr));
    derived.extend(defaulted.map(|attr| attr.name));
    Ok(attrs::with_unknown(request.proposed, schema, &derived))
}

/// Returns the reason or attribute that puts the files of a member in another place.
pub(crate) fn new_location(runner: &dyn Runner, prior: &Value, wanted: &Value) -> Option<String> {
    if files::is_moved(prior, wanted) {
        return Some("it moves to another host".to_owned());
    }
    let changed = runner.location_attrs().iter().find(|attr| !attrs::same(prior, wanted, &[attr]));
    changed.map(|attr| (*attr).to_owned())
}

/// Pairs startup files with their contents.
pub(crate) fn wanted_files(
    startup_files: &[StartupFile],
    contents: Vec<Content>,
) -> Vec<WantedFile> {
    let with_content = |(file, content): (&StartupFile, _)| WantedFile {
        over: file.overwrites.clone(),
        owner: file.owner.clone(),
        ..WantedFile::new(&file.path, file.mode, content)
    };
    startup_files.iter().zip(contents).map(with_content).collect()
}

/// Returns texts as the contents of files.
pub(crate) fn plain(texts: &[String]) -> Vec<Content> {
    texts.iter().map(|text| Content::Plain(text.as_bytes().into())).collect()
}
