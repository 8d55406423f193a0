//! The rules for upgrading and downgrading etcd on existing data.
//! etcd moves one minor version at a time, from the patch releases in `releases.yaml`.
//!
//! These rules are applied while planning, not by the verifier, because a verdict also selects
//! steps, such as enabling a downgrade, and its errors point at an attribute.

use quorate_engine::advice::{Help, help};
use quorate_engine::diag::{Diagnostic, NextStep};
use quorate_engine::provider::{PlanRequest, Refusal};

use crate::etcd::runner::RunnerKind;
use crate::etcd::spec::member::Pod;
use crate::etcd::spec::version::{EtcdRelease, release_in, tag_of};
use crate::etcd_api::membership::Change;

/// Whether one release may replace another on the same data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// There are no known problems.
    Safe,
    /// Safe for most clusters. Upgrading to the given release first makes it safe for all.
    Risky(EtcdRelease),
    /// Members may be lost unless the cluster upgrades to this release first.
    RequiresFirst(EtcdRelease),
    /// A downgrade by one minor version, for which the cluster can migrate its storage.
    Downgrade,
    /// A downgrade that etcd does not support.
    UnsupportedDowngrade,
}

/// Classifies a change from one release to another on the same data.
///
/// A release may be unable to read data that a newer minor version wrote, and an upgrade that skips
/// a required release may lose members.
fn verdict(old: EtcdRelease, new: EtcdRelease) -> Verdict {
    if minor(new) == minor(old) {
        return Verdict::Safe;
    }
    if minor(new) < minor(old) {
        let is_previous_minor = new.major == old.major && new.minor + 1 == old.minor;
        // 3.6 is the first version that supports a downgrade (etcd's downgrade guide).
        if is_previous_minor && old.minor >= 6 {
            return Verdict::Downgrade;
        }
        return Verdict::UnsupportedDowngrade;
    }
    // Some patch releases fix the data for the next minor version, so they must run first.
    let rules = old.known_minor();
    let lacks_required_fix = rules.is_some_and(|rules| old.patch < rules.upgrade_requires);
    let lacks_recommended_fix = rules.is_some_and(|rules| old.patch < rules.upgrade_recommends);
    if lacks_required_fix {
        return Verdict::RequiresFirst(old.newest());
    }
    // etcd moves one minor version at a time. The advice names a first step that is not risky.
    let skips_a_minor = minor(new) != (old.major, old.minor + 1);
    if skips_a_minor {
        let first_minor = if lacks_recommended_fix { old.minor } else { old.minor + 1 };
        let first = EtcdRelease { minor: first_minor, patch: 0, ..old };
        return Verdict::RequiresFirst(first.newest());
    }
    if lacks_recommended_fix { Verdict::Risky(old.newest()) } else { Verdict::Safe }
}

/// The versions of the other members, which determine whether a member can be downgraded.
pub(crate) enum PeerVersions {
    /// The member starts outside any plan, so no other member prepares a downgrade.
    Alone,
    /// The releases of the reachable members, and the cluster version if they report it.
    Running { releases: Vec<EtcdRelease>, cluster: Option<Minor> },
}

/// A major and minor version, such as `(3, 5)`.
pub(crate) type Minor = (u32, u32);

/// Formats a minor version, such as `3.5`.
fn format_minor((major, minor): Minor) -> String {
    format!("{major}.{minor}")
}

/// How a change of the release affects the minor version.
pub(super) enum MinorChange {
    /// A tag cannot be parsed.
    Unknown,
    /// The minor version stays or falls.
    NoUpgrade,
    /// The minor version rises from this one, such as `3.4`.
    UpgradeFrom(String),
}

impl PeerVersions {
    /// Returns the cluster version, which is that of its oldest member. An older etcd exits when it
    /// joins.
    fn version(&self) -> Option<Minor> {
        let PeerVersions::Running { releases, cluster } = self else { return None };
        cluster.or_else(|| releases.iter().copied().map(minor).min())
    }

    /// Returns true if there are other members and all of them run the minor version of `image`.
    pub(crate) fn all_have_minor_of(&self, image: &str) -> bool {
        let PeerVersions::Running { releases, .. } = self else { return false };
        let is_there = |release: &EtcdRelease| minor_of(image) == Some(minor(*release));
        !releases.is_empty() && releases.iter().all(is_there)
    }
}

/// Checks an image change against etcd's upgrade rules.
///
/// Returns a warning if the change is unsafe for some clusters or cannot be checked.
///
/// etcd upgrades one minor version at a time, from a patch release that has prepared the data, and
/// cannot read a newer minor version's data unless the running cluster migrates it first.
///
/// # Errors
/// The change may lose members. The error names the release to upgrade to first.
pub(crate) fn check(
    runner: RunnerKind,
    before: &str,
    after: &str,
    others: &PeerVersions,
) -> Result<Option<Diagnostic>, Refusal> {
    // A missing manifest or an uninstalled package has no version to check.
    if before == after || before.is_empty() || after.is_empty() {
        return Ok(None);
    }
    let Some(old) = release_in(before) else { return Ok(Some(unchecked(before, after))) };
    let Some(new) = release_in(after) else { return Ok(Some(unchecked(before, after))) };
    let refused = |summary, detail, help: Help, next| {
        Err(Refusal::of("image", Diagnostic::error(summary, detail).help(help).next(next)))
    };
    // The cluster version, and so the data, is not newer than the target release.
    let is_data_compatible = others.version().is_some_and(|oldest| oldest <= minor(new));
    let verdict = verdict(old, new);
    let is_allowed_upgrade =
        matches!(verdict, Verdict::Safe | Verdict::Risky(_)) && minor(old) < minor(new);
    if is_allowed_upgrade {
        // It may still be too far ahead of a member that has missed the previous upgrade.
        check_skew(runner, after, others)?;
    }
    match verdict {
        Verdict::Safe => Ok(None),
        Verdict::Risky(first) => Ok(Some(risky(runner, old, new, first))),
        Verdict::RequiresFirst(first) => refused(
            "Intermediate etcd upgrade required",
            format!("Upgrading directly from etcd {old} to {new} may lose cluster members."),
            upgrade_first(runner, first),
            NextStep::IntermediateVersion { version: first.to_string() },
        ),
        Verdict::UnsupportedDowngrade | Verdict::Downgrade if is_data_compatible => Ok(None),
        // Only a running cluster can migrate its data for a downgrade.
        Verdict::Downgrade if matches!(others, PeerVersions::Running { .. }) => {
            Ok(Some(downgrade_warning(old, new)))
        }
        Verdict::UnsupportedDowngrade | Verdict::Downgrade => refused(
            "Unsupported etcd downgrade",
            format!("etcd {new} cannot read the data of etcd {old}."),
            format!(
                "Keep any patch release of etcd {}.{}. From 3.6 on, a running cluster can be \
                 downgraded one minor version at a time. Any other downgrade requires a new \
                 cluster, restored from a snapshot.",
                old.major, old.minor
            )
            .into(),
            NextStep::KeepVersion { minor: format!("{}.{}", old.major, old.minor) },
        ),
    }
}

/// Refuses to undo an upgrade that another tool made, such as `kubeadm upgrade`: the configuration
/// is then out of date, and does not ask for a downgrade. `before` is the image on the host.
///
/// After an interrupted change, an image that differs from the state is Quorate's own, and may be
/// reverted.
pub(crate) fn check_drift(
    request: &PlanRequest<'_>,
    before: &str,
    after: &str,
) -> Result<(), Refusal> {
    let Some(prior) = request.prior else { return Ok(()) };
    // The state remembers the drift. Otherwise, after an apply that only records the new image, the
    // downgrade would look like a change of the configuration.
    let has_drifted = Pod::of(prior).image_drifted() == Some(true);
    if request.in_flight || !has_drifted {
        return Ok(());
    }
    let Some(runs) = release_in(before) else { return Ok(()) };
    let Some(wanted) = release_in(after) else { return Ok(()) };
    if wanted >= runs {
        return Ok(());
    }
    let detail = format!(
        "The member was upgraded to etcd {runs}, for example by `kubeadm upgrade`. The \
         configuration would downgrade it to {wanted}. Nothing was changed."
    );
    // Only the tag comes from the host, which must not choose the registry for all members.
    let repository = after.rsplit_once("/etcd:").map_or("", |(repository, _)| repository);
    let image = format!("{repository}/etcd:{}", tag_of(before));
    let help =
        format!("Set this in the module, in place of any `etcd_version`:\nimage = {image:?}");
    let refused = Diagnostic::error("etcd was upgraded outside of Quorate", detail).help(help);
    let next = NextStep::IntermediateVersion { version: runs.to_string() };
    Err(Refusal::of("image", refused.next(next)))
}

/// Refuses a release that is two minor versions ahead of a running member. A cluster supports at
/// most two adjacent minor versions (etcd's upgrade guides).
fn check_skew(runner: RunnerKind, after: &str, others: &PeerVersions) -> Result<(), Refusal> {
    let PeerVersions::Running { releases, .. } = others else { return Ok(()) };
    let Some(oldest) = releases.iter().min() else { return Ok(()) };
    let Some(new) = release_in(after) else { return Ok(()) };
    if new.minor > oldest.minor + 1 {
        // The oldest member could not make this jump, and that error names the release in between.
        check(runner, &oldest.to_string(), after, others)?;
    }
    Ok(())
}

/// Checks a new member's release against the version of the cluster it joins.
///
/// # Errors
/// The member is older than the cluster and would exit on every start, or skips a minor version.
pub(crate) fn may_join(
    runner: RunnerKind,
    after: &str,
    others: &PeerVersions,
) -> Result<(), Refusal> {
    let PeerVersions::Running { releases, .. } = others else { return Ok(()) };
    let Some(member_version) = minor_of(after) else { return Ok(()) };
    let Some(cluster_version) = others.version() else { return Ok(()) };
    check_skew(runner, after, others)?;
    if member_version >= cluster_version {
        return Ok(());
    }
    let detail = format!(
        "A member with etcd {} cannot start in a cluster at version {}.",
        format_minor(member_version),
        format_minor(cluster_version)
    );
    let (named_release, next) = match releases.iter().max() {
        Some(newest) => {
            (format!(", {newest},"), NextStep::IntermediateVersion { version: newest.to_string() })
        }
        None => (String::new(), NextStep::KeepVersion { minor: format_minor(cluster_version) }),
    };
    let help = format!(
        "Keep the running etcd version{named_release} and apply, so that the new member joins with \
         it. Then downgrade in a separate plan."
    );
    let refused = Diagnostic::error("New member is older than the cluster", detail).help(help);
    Err(Refusal::of("image", refused.next(next)))
}

/// Returns the advice to upgrade to an intermediate release, with the input that is in use.
fn upgrade_first(runner: RunnerKind, first: EtcdRelease) -> Help {
    let if_unset = match runner {
        RunnerKind::Kubelet => "keep `kubernetes_version` and set `image`",
        RunnerKind::Systemd => "set `etcd_version` or `package_versions`",
    };
    let inputs = ["etcd_version", "image", "package_versions", "binary_version", "version"];
    let how = Help::input_in_use("set", &inputs, if_unset);
    help!("Upgrade to etcd {first} first: {}, and apply. Then continue the upgrade.", how)
}

fn risky(runner: RunnerKind, old: EtcdRelease, new: EtcdRelease, first: EtcdRelease) -> Diagnostic {
    let detail = format!(
        "Upgrading directly from etcd {old} to {new} can bring back removed members or demote \
         promoted learners. Few clusters are affected."
    );
    let help = upgrade_first(runner, first);
    Diagnostic::warning("Intermediate etcd upgrade recommended", detail).help(help)
}

fn downgrade_warning(old: EtcdRelease, new: EtcdRelease) -> Diagnostic {
    let detail = format!(
        "All members first migrate their data to the format of etcd {}.{}, which requires all of \
         them to be up. They are then downgraded from {old} one at a time.",
        new.major, new.minor
    );
    Diagnostic::warning("etcd minor version downgrade", detail)
}

/// Returns the major and minor version of a release.
pub fn minor(release: EtcdRelease) -> Minor {
    (release.major, release.minor)
}

/// Returns the major and minor version of an image or a package.
pub fn minor_of(image: &str) -> Option<Minor> {
    release_in(image).map(minor)
}

/// Returns true if two images or packages contain the same etcd release.
pub(crate) fn is_same(before: &str, after: &str) -> bool {
    before == after || release_in(before).is_some_and(|before| release_in(after) == Some(before))
}

/// Compares the minor versions of two images or packages.
pub(super) fn minor_change(before: &str, after: &str) -> MinorChange {
    match (minor_of(before), minor_of(after)) {
        (Some(old), Some(new)) if old < new => MinorChange::UpgradeFrom(format_minor(old)),
        (Some(_), Some(_)) => MinorChange::NoUpgrade,
        _ => MinorChange::Unknown,
    }
}

/// Returns the cluster-wide changes needed before any member runs the new image.
pub(crate) fn preparation(before: &str, after: &str, cluster: Option<Minor>) -> Vec<Change> {
    let Some(old) = minor_of(before) else { return Vec::new() };
    let Some(new) = minor_of(after) else { return Vec::new() };
    if new < old {
        // The data was never migrated to the newer version.
        if cluster.is_some_and(|cluster_version| cluster_version <= new) {
            return Vec::new();
        }
        return vec![Change::EnableDowngrade { to: format_minor(new) }];
    }
    // Otherwise 3.6 can exit because it finds two learners (etcd issue 20793).
    if old == (3, 5) && new > old {
        return vec![Change::PersistVoters];
    }
    Vec::new()
}

fn unchecked(before: &str, after: &str) -> Diagnostic {
    let detail = format!("Cannot determine the etcd versions of both {before} and {after}.");
    let help = "Make sure that the new etcd has the same or the next minor version.";
    Diagnostic::warning("Cannot check the etcd upgrade", detail).help(help)
}

/// Returns the release of `before`, if `after` is a different release.
pub(crate) fn replaced_release(before: &str, after: &str) -> Option<EtcdRelease> {
    let old = release_in(before)?;
    let new = release_in(after)?;
    (old != new).then_some(old)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(old: &str, new: &str, others: &PeerVersions) -> Result<Option<Diagnostic>, Refusal> {
        super::check(RunnerKind::Kubelet, old, new, others)
    }

    #[test]
    fn advice_names_only_the_inputs_of_the_members_module() {
        for (runner, module) in
            [(RunnerKind::Kubelet, "etcd-static-pod"), (RunnerKind::Systemd, "etcd-systemd")]
        {
            let files = crate::modules::builtin_modules()[module];
            let variables: String = files.iter().map(|(_, text)| *text).collect();
            let check = |old| super::check(runner, old, "3.6.17", &PeerVersions::Alone);
            let refused = check("3.4.23").unwrap_err();
            let risky = check("3.5.24").unwrap();
            for help in
                [refused.diagnostic.help.unwrap().plain(), risky.unwrap().help.unwrap().plain()]
            {
                let inputs: Vec<&str> = help.split('`').skip(1).step_by(2).collect();
                let exists = |input: &&str| variables.contains(&format!("variable \"{input}\""));
                assert!(!inputs.is_empty() && inputs.iter().all(exists), "{help}");
            }
        }
    }

    #[test]
    fn upgrades_are_checked_by_image_tag() {
        for (before, after, expected) in [
            ("x/etcd:3.5.1-0", "x/etcd:3.5.24-0", Ok(None)),
            (
                "x/etcd:3.5.24-0",
                "y/etcd:3.6.4-0",
                Ok(Some("Intermediate etcd upgrade recommended")),
            ),
            ("x/etcd:3.5.12-0", "x/etcd:3.6.4-0", Err("Intermediate etcd upgrade required")),
            (
                "x/etcd:3.5.12-0@sha256:aa",
                "x/etcd:v3.6.4@sha256:bb",
                Err("Intermediate etcd upgrade required"),
            ),
            ("x/etcd:3.6.4-0", "x/etcd:3.5.24-0", Ok(Some("etcd minor version downgrade"))),
            ("x/etcd:3.7.4-0", "x/etcd:3.5.24-0", Err("Unsupported etcd downgrade")),
            ("x/etcd:3.5.24-0", "x/etcd:3.4.13-0", Err("Unsupported etcd downgrade")),
            ("3.5.16-4", "3.5.36-1", Ok(None)),
            ("3.5.36-1", "3.7.4-1", Err("Intermediate etcd upgrade required")),
            ("x/etcd:latest", "x/etcd:latest", Ok(None)),
            ("x/etcd:latest", "x/etcd:3.5.24-0", Ok(Some("Cannot check the etcd upgrade"))),
        ] {
            let found = check(
                before,
                after,
                &PeerVersions::Running { releases: Vec::new(), cluster: None },
            )
            .map(|warning| warning.map(|found| found.summary));
            let found = found.map_err(|refusal| refusal.diagnostic.summary);

            assert_eq!(found, expected, "{before} {after}");
        }
    }

    #[test]
    fn member_can_downgrade_until_cluster_version_rises() {
        let new = "x/etcd:3.5.36-0";
        let old = "x/etcd:3.4.13-0";
        let run = |minor, cluster| {
            let releases = vec![EtcdRelease::v3(5, 36), EtcdRelease::v3(minor, 13)];
            PeerVersions::Running { releases, cluster }
        };
        let others = |minor| run(minor, None);
        assert_eq!(check(new, old, &others(4)).unwrap(), None);
        assert!(check(new, old, &others(5)).is_err());
        // All reachable members are upgraded, but one that is down holds the cluster version back.
        assert_eq!(check(new, old, &run(5, Some((3, 4)))).unwrap(), None);
        assert_eq!(preparation(new, old, Some((3, 4))), []);
        assert!(check(new, old, &run(4, Some((3, 5)))).is_err());
        assert!(check("x/etcd:3.6.4-0", new, &PeerVersions::Alone).is_err());
        assert_eq!(preparation(new, old, None), [Change::EnableDowngrade { to: "3.4".to_owned() }]);
        assert_eq!(preparation(old, new, None), []);
        let for_next = [Change::PersistVoters];
        assert_eq!(preparation(new, "x/etcd:3.6.17-0", None), for_next);
    }

    #[test]
    fn verdicts_for_version_changes() {
        const fn v(minor: u32, patch: u32) -> EtcdRelease {
            EtcdRelease::v3(minor, patch)
        }
        for (old, new, expected) in [
            (v(4, 13), v(4, 23), Verdict::Safe),
            (v(4, 13), v(5, 24), Verdict::Safe),
            (v(4, 13), v(6, 4), Verdict::RequiresFirst(v(5, 36))),
            (v(4, 13), v(7, 0), Verdict::RequiresFirst(v(5, 36))),
            (v(5, 12), v(5, 36), Verdict::Safe),
            (v(5, 36), v(5, 12), Verdict::Safe),
            (v(5, 12), v(6, 4), Verdict::RequiresFirst(v(5, 36))),
            (v(5, 21), v(6, 4), Verdict::RequiresFirst(v(5, 36))),
            (v(5, 24), v(6, 5), Verdict::Risky(v(5, 36))),
            (v(5, 32), v(6, 5), Verdict::Safe),
            (v(5, 36), v(6, 17), Verdict::Safe),
            (v(5, 12), v(7, 0), Verdict::RequiresFirst(v(5, 36))),
            (v(5, 24), v(7, 0), Verdict::RequiresFirst(v(5, 36))),
            (v(5, 36), v(7, 4), Verdict::RequiresFirst(v(6, 17))),
            (v(6, 8), v(7, 0), Verdict::Risky(v(6, 17))),
            (v(6, 11), v(7, 0), Verdict::Safe),
            (v(6, 17), v(7, 4), Verdict::Safe),
            (v(6, 17), v(8, 0), Verdict::RequiresFirst(v(7, 4))),
            (v(7, 4), v(8, 0), Verdict::Safe),
            (v(7, 4), v(9, 0), Verdict::RequiresFirst(v(8, 0))),
            (v(7, 4), v(6, 17), Verdict::Downgrade),
            (v(6, 4), v(5, 24), Verdict::Downgrade),
            (v(7, 4), v(5, 36), Verdict::UnsupportedDowngrade),
            (v(5, 36), v(4, 23), Verdict::UnsupportedDowngrade),
            (
                v(7, 4),
                EtcdRelease { major: 4, minor: 0, patch: 0 },
                Verdict::RequiresFirst(v(8, 0)),
            ),
        ] {
            assert_eq!(verdict(old, new), expected, "{old} to {new}");
        }
    }
}
