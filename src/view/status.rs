//! The member table of `quorate status`.

use std::io;

use quorate_engine::advice::{Argument, Help, Quorate, Scope, help};
use quorate_engine::quorum::majority;
use quorate_operations::health::diagnosis::age;
use quorate_operations::health::status::{ClusterStatus, MemberStatus};
use quorate_providers::advice::REPAIR_GUIDE;
use quorate_providers::units::size;

use crate::review::rollout::{health, tolerates};
use crate::view::page::{Page, Tone};
use crate::wording::text::clean;

const SECONDS_A_DAY: i64 = 24 * 60 * 60;
const TITLES: [&str; 9] =
    ["NAME", "ROLE", "HEALTH", "VERSION", "DB SIZE", "IN USE", "QUOTA", "ENDPOINT", "CERT EXPIRES"];

/// The columns that a table leaves out if it is too wide, in that order.
const OPTIONAL: [usize; 3] = [7, 5, 4];

/// The width that a table may have even in a narrower terminal.
const WIDTH: usize = 100;

/// Writes one table row per member, the members' errors, and the age of the backups.
pub fn write_cluster(page: &mut Page<'_>, cluster: &ClusterStatus, now: i64) -> io::Result<()> {
    let title = match &cluster.id {
        Some(id) => &format!("etcd cluster {id}, seen from {}:", cluster.seen_from),
        None => "These members do not respond. This is what is known about them:",
    };
    page.line(page.paint(Tone::Bold, clean(title)))?;
    page.gap()?;
    let mut rows: Vec<_> = cluster.members.iter().map(|member| cells(member, now)).collect();
    if cluster.id.is_none() {
        // Roles are unknown unless a member is reachable.
        rows.iter_mut().for_each(|cells| cells[1].clear());
    }
    for column in OPTIONAL {
        if aligned(TITLES, &rows)
            .iter()
            .any(|line| line.chars().count() > page.options.width.max(WIDTH))
        {
            rows.iter_mut().for_each(|cells| cells[column].clear());
        }
    }
    aligned(TITLES, &rows).iter().try_for_each(|line| page.line(line))?;
    page.gap()?;
    for member in &cluster.members {
        if let Some(error) = &member.error {
            page.prose(&clean(&format!("{}: {error}", member.label())))?;
        }
    }
    if !cluster.snapshots.is_empty() {
        let last = cluster.last_snapshot().map(|last| age(now - last));
        page.line(match last {
            Some(age) => format!("The latest scheduled snapshot is {age} old."),
            None => "There is no scheduled snapshot on the hosts yet.".to_owned(),
        })?;
        let proven = cluster
            .proven_restore
            .map(|(time, took)| format!("{} ago, took {took} s", age(now.saturating_sub(time))));
        page.line(format!("Last proven restore: {}.", proven.as_deref().unwrap_or("never")))?;
    }
    if let Some(last) = cluster.last_upload() {
        page.line(format!("The latest snapshot in the bucket is {} old.", age(now - last)))?;
    }
    if cluster.has_expired(now) {
        let plan = page.advice(help!("\"{}\"", Quorate::Plan));
        let guide = if cluster.lacks_state { REPAIR_GUIDE } else { &plan };
        page.prose(&format!("Certificates have expired. {guide} shows how to renew them."))?;
    }
    Ok(())
}

/// Names the members whose metrics were not evaluated because they started recently, if any.
pub fn write_not_evaluated(page: &mut Page<'_>, names: &[&str]) -> io::Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    page.prose(&format!(
        "Latency and leader elections were not checked on {}: the uptime is under 10 minutes. To \
         measure them now, add -for=30s.",
        names.join(", ")
    ))
}

/// Returns the last lines of `status`: the condition of each cluster.
pub fn conditions(clusters: &[ClusterStatus]) -> Vec<Help> {
    let (known, unknown): (Vec<_>, Vec<_>) =
        clusters.iter().partition(|cluster| cluster.id.is_some());
    if known.is_empty() {
        return unknown.into_iter().map(condition).collect();
    }
    let unlisted = unknown.iter().flat_map(|group| &group.members);
    let names: Vec<&str> = unlisted.map(|member| &*member.name).collect();
    let mut lines = Vec::new();
    if !names.is_empty() {
        lines.push(help!(
            "Not responding, and listed by no cluster that responds: {}.",
            clean(&names.join(", ")).into_owned()
        ));
    }
    lines.extend(known.into_iter().map(condition));
    lines
}

/// Returns the last lines of `status HOST`, which has queried only the SSH `destination`.
///
/// The findings advise repairs by hand, because `status HOST` cannot tell whether Quorate manages
/// the cluster. So these lines also say how to let Quorate repair it.
pub fn steps_without_state(
    clusters: &[ClusterStatus],
    destination: &str,
    has_advice: bool,
) -> Vec<Help> {
    let members = clusters.iter().flat_map(|cluster| &cluster.members);
    let unhealthy: Vec<&MemberStatus> = members.filter(|member| !member.is_healthy).collect();
    if clusters.is_empty() {
        return Vec::new();
    }
    if unhealthy.is_empty() && !has_advice {
        return Vec::new();
    }
    let login = destination.rfind('@').map_or("", |index| &destination[..=index]);
    let mut lines = Vec::new();
    for member in &unhealthy {
        let was_host_queried = member.location.is_some();
        if !was_host_queried && let Some(address) = member.address() {
            let name = clean(member.label());
            lines.push(help!(
                "To check {name}, run: {}",
                Quorate::Status.with(Argument::Host(format!("{login}{address}")))
            ));
        }
    }
    if clusters.iter().all(|cluster| cluster.id.is_none()) {
        lines.push(help!("Only this host was queried. Members on other hosts may respond."));
    }
    lines.push(help!(
        "If you have the cluster's configuration, run \"{}\" there instead.",
        Quorate::Status.scope(Scope::Elsewhere)
    ));
    // `adopt` needs every member to respond.
    lines.push(if unhealthy.is_empty() {
        help!("If you have none, run: {}", Quorate::Adopt.with(destination.to_string()))
    } else {
        help!("If you have none, see {REPAIR_GUIDE}.")
    });
    lines
}

/// `etcd cdf8: 3 of 3 voting members healthy, tolerates 1 failure.`
pub fn condition(cluster: &ClusterStatus) -> Help {
    let Some(id) = &cluster.id else { return help!("No etcd member responds.") };
    let voters = cluster.voters();
    let down = cluster.down();
    let missing = majority(voters).saturating_sub(voters - down.len());
    let problem = if missing > 0 {
        let recovery = if cluster.lacks_state {
            help!("see {REPAIR_GUIDE}.")
        } else {
            help!("run: {}", Quorate::Restore)
        };
        let startable = cluster.down_with_data();
        let names = clean(&startable.join(", ")).into_owned();
        if startable.len() < missing {
            help!(
                "\nToo few members have data to regain quorum.\nIf that data is lost, {}",
                recovery
            )
        } else {
            help!(
                "\nTo regain quorum, bring back {missing} of: {names}.\nIf they are permanently \
                 lost, {}",
                recovery
            )
        }
    } else if !cluster.alarms().is_empty() {
        help!("\nAn alarm is active, so it rejects all writes.")
    } else {
        Help::default()
    };
    let after_reboot = after_reboot(cluster);
    let health = health(cluster.healthy(), voters);
    let id = clean(id);
    help!("etcd {id}: {health}.{after_reboot}{}", problem)
}

/// Returns a line with the fault tolerance that a reboot would leave, if that is lower.
fn after_reboot(cluster: &ClusterStatus) -> String {
    let names = cluster.cannot_restart();
    if names.is_empty() {
        return String::new();
    }
    let tolerance = cluster.fault_tolerance_after_reboot();
    let margin = tolerance.map_or("has no quorum".to_owned(), tolerates);
    format!("\n{} could not start again, so after a reboot it {margin}.", clean(&names.join(", ")))
}

fn cells(member: &MemberStatus, now: i64) -> [String; 9] {
    let role = match (member.is_leader, member.votes) {
        (true, _) => "leader",
        // A member that does not respond follows nobody, as far as is known.
        (false, true) if member.version.is_empty() => "voter",
        (false, true) => "follower",
        (false, false) => "learner",
    };
    let health = match (&member.error, member.alarms.is_empty()) {
        (Some(_), _) => "unhealthy".to_owned(),
        (None, true) => "healthy".to_owned(),
        (None, false) => {
            let names: Vec<&str> = member.alarms.iter().map(|alarm| alarm.name()).collect();
            format!("alarm {}", names.join(", "))
        }
    };
    let of_quota = member.quota.map_or_else(String::new, |quota| {
        format!("{:.0}% of {}", 100.0 * member.db_size as f64 / quota as f64, size(quota))
    });
    let [db_size, in_use, of_quota] = if member.version.is_empty() {
        Default::default()
    } else {
        [size(member.db_size), size(member.db_size_in_use), of_quota]
    };
    let next = member.certificates.iter().min_by_key(|certificate| certificate.not_after);
    let next = next.map_or_else(String::new, |next| time_left(next.not_after, now));
    [
        clean(member.label()).into_owned(),
        role.to_owned(),
        health,
        clean(&member.version).into_owned(),
        db_size,
        in_use,
        of_quota,
        clean(member.client_url.trim_start_matches("https://")).into_owned(),
        next,
    ]
}

/// Describes an expiry time: `in 12 days` or `expired 3 days ago`.
pub fn time_left(not_after: i64, now: i64) -> String {
    match not_after - now {
        left @ 0.. => format!("in {}", age(left)),
        left => format!("expired {} ago", age(-left)),
    }
}

/// Returns the whole days until a certificate expires, negative if it has expired.
pub fn days_left(not_after: i64, now: i64) -> i64 {
    (not_after - now).div_euclid(SECONDS_A_DAY)
}

/// Formats the rows as an aligned table, omitting empty columns.
pub fn aligned<const N: usize>(titles: [&str; N], rows: &[[String; N]]) -> Vec<String> {
    let width =
        |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let columns = (0..N).filter(|column| width(*column) > 0);
    let widths: Vec<(usize, usize)> =
        columns.map(|column| (column, width(column).max(titles[column].len()))).collect();
    let line = |cells: &[String; N]| {
        let cell = |&(column, width): &(usize, usize)| format!("  {:width$}", cells[column]);
        widths.iter().map(cell).collect::<String>().trim_end().to_owned()
    };
    std::iter::once(&titles.map(str::to_owned)).chain(rows).map(line).collect()
}

#[cfg(test)]
mod tests {
    use quorate_operations::health::status::Expiry;
    use quorate_providers::etcd_api::alarm::Alarm;

    use super::*;
    use crate::view::ViewOptions;

    #[test]
    fn unreachable_members_show_expired_certificates() {
        let member = MemberStatus {
            name: "a".to_owned(),
            error: Some("query failed: refused".to_owned()),
            certificates: vec![Expiry {
                path: "/pki/ca.crt".to_owned(),
                not_before: 0,
                not_after: 0,
            }],
            ..MemberStatus::default()
        };
        let cluster = ClusterStatus { members: vec![member], ..ClusterStatus::default() };
        let mut out = Vec::new();
        let mut page = Page::new(&mut out, ViewOptions::new(false, 80));
        write_cluster(&mut page, &cluster, 3 * SECONDS_A_DAY).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "\
These members do not respond. This is what is known about them:

  NAME  HEALTH     CERT EXPIRES
  a     unhealthy  expired 3 days ago

a: query failed: refused
Certificates have expired. \"quorate plan\" shows how to renew them.
"
        );
    }

    #[test]
    fn status_of_one_host_ends_with_steps_that_need_no_state() {
        let steps = |is_healthy, client_url: &str, has_advice| {
            let client_url = client_url.to_owned();
            let name = "b".to_owned();
            let member = MemberStatus { name, client_url, is_healthy, ..MemberStatus::default() };
            let cluster = ClusterStatus { members: vec![member], ..ClusterStatus::default() };
            Help::join(steps_without_state(&[cluster], "ops@10.0.0.6", has_advice), "\n").plain()
        };
        let url = "https://10.0.0.7:2379";
        assert_eq!(steps(true, url, false), "");
        assert!(steps(true, url, true).ends_with("run: quorate adopt ops@10.0.0.6"));
        let degraded = steps(false, url, false);
        assert!(degraded.starts_with("To check b, run: quorate status ops@10.0.0.7\n"));
        assert!(degraded.contains(REPAIR_GUIDE) && !degraded.contains("quorate adopt"));
        assert!(degraded.contains("Only this host was queried"));
        assert!(!steps(false, "https://$(reboot):2379", false).contains("reboot"));
    }

    #[test]
    fn member_that_never_started_is_shown_by_its_id() {
        let member = MemberStatus { id: "125e".into(), votes: true, ..MemberStatus::default() };
        assert_eq!(cells(&member, 0)[..2], ["125e", "voter"]);
        let cluster = ClusterStatus { members: vec![member], ..ClusterStatus::default() };
        assert_eq!(cluster.down(), ["125e"]);
    }

    #[test]
    fn removed_member_does_not_make_its_cluster_look_down() {
        let voter = MemberStatus { votes: true, is_healthy: true, ..MemberStatus::default() };
        let members = vec![voter; 2];
        let cluster = ClusterStatus { id: Some("cdf8".into()), members, ..Default::default() };
        let members = vec![MemberStatus { name: "c".to_owned(), ..MemberStatus::default() }];
        let removed = ClusterStatus { members, ..ClusterStatus::default() };
        assert_eq!(
            conditions(&[cluster, removed.clone()]),
            [
                "Not responding, and listed by no cluster that responds: c.",
                "etcd cdf8: 2 of 2 voting members healthy, tolerates no failures."
            ]
            .map(Help::from)
        );
        assert_eq!(conditions(&[removed]), ["No etcd member responds.".into()]);
    }

    #[test]
    fn cluster_is_shown_as_a_summary_and_a_table() {
        let member = |name: &str, is_leader, error: Option<&str>| MemberStatus {
            name: name.to_owned(),
            client_url: format!("https://{name}:2379"),
            votes: true,
            is_leader,
            is_healthy: error.is_none(),
            version: if error.is_none() { "3.5.16".to_owned() } else { String::new() },
            db_size: 250_000,
            db_size_in_use: 20_480,
            quota: Some(2 << 30),
            error: error.map(str::to_owned),
            certificates: vec![Expiry {
                path: "/pki/server.crt".to_owned(),
                not_before: 0,
                not_after: 12 * SECONDS_A_DAY,
            }],
            ..MemberStatus::default()
        };
        let mut cluster = ClusterStatus {
            id: Some("cdf8".into()),
            seen_from: "a".to_owned(),
            members: vec![
                member("a", true, None),
                member("b", false, None),
                member("c", false, Some("unreachable")),
            ],
            ..ClusterStatus::default()
        };
        let healthy = "etcd cdf8: 2 of 3 voting members healthy, tolerates no failures.";
        assert_eq!(condition(&cluster).plain(), healthy);
        let shown = |cluster: &ClusterStatus| {
            let mut out = Vec::new();
            write_cluster(&mut Page::new(&mut out, ViewOptions::new(false, 100)), cluster, 0)
                .unwrap();
            String::from_utf8(out).unwrap()
        };
        let row = "  a     leader    healthy    3.5.16   0.25 MB  0.02 MB  0% of 2 GiB  a:2379    in 12 days";
        assert!(shown(&cluster).contains(row), "{}", shown(&cluster));
        let mut alone = cluster.clone();
        alone.members[0].is_healthy = false;
        alone.members[1] =
            member("etcd-1.eu-west-1.example.org", false, Some(&"timed out ".repeat(20)));
        assert!(shown(&alone).lines().all(|line| line.len() <= 100), "{}", shown(&alone));
        assert!(
            condition(&alone)
                .plain()
                .contains("no quorum.\nTo regain quorum, bring back 1 of: etcd-1")
        );
        alone.members[1].has_lost_data = true;
        assert!(condition(&alone).plain().contains("bring back 1 of: c."));
        alone.members[2].has_lost_data = true;
        assert!(condition(&alone).plain().contains("no quorum.\nToo few members have data"));
        cluster.members[1].alarms = [Alarm::NoSpace].into();
        assert!(condition(&cluster).plain().ends_with("it rejects all writes."));
        assert_eq!(cells(&cluster.members[1], 0)[2], "alarm NOSPACE");
    }
}
