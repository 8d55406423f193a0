//! The member table of `quorate status`.

use std::io;

use quorate_providers::etcd::health::diagnosis::{age, size};
use quorate_providers::etcd::health::status::{ClusterStatus, Expiry, MemberStatus};

use crate::text::clean;
use crate::view::page::{Page, Tone};

const SECONDS_A_DAY: i64 = 24 * 60 * 60;
const TITLES: [&str; 8] =
    ["NAME", "ROLE", "HEALTH", "VERSION", "DB SIZE", "IN USE", "CLIENT URL", "CERT EXPIRES"];

/// Writes a cluster's health summary and one table row per member.
pub fn write_cluster(page: &mut Page<'_>, cluster: &ClusterStatus, now: i64) -> io::Result<()> {
    let is_healthy = cluster.fault_tolerance().is_some() && cluster.alarms().is_empty();
    let tone = if is_healthy { Tone::Bold } else { Tone::Remove };
    page.line(page.paint(tone, clean(&headline(cluster))))?;
    page.gap()?;
    let mut rows: Vec<[String; 8]> =
        cluster.members.iter().map(|member| cells(member, now)).collect();
    if cluster.id.is_none() {
        // Roles are unknown unless a member is reachable.
        rows.iter_mut().for_each(|cells| cells[1].clear());
    }
    for line in aligned(&rows) {
        page.line(format_args!("  {line}"))?;
    }
    if !cluster.snapshots.is_empty() {
        let last = cluster.last_snapshot().map(|last| age(now - last));
        page.line(match last {
            Some(age) => format!("  The latest scheduled snapshot is {age} old."),
            None => "  There is no scheduled snapshot on the hosts yet.".to_owned(),
        })?;
        let proven = cluster
            .proven_restore
            .map(|(at, took)| format!("{} ago, took {took} s", age(now.saturating_sub(at))));
        page.line(format!("  Last proven restore: {}.", proven.as_deref().unwrap_or("never")))?;
    }
    if let Some(last) = cluster.last_upload() {
        page.line(format!("  The latest snapshot in the bucket is {} old.", age(now - last)))?;
    }
    page.gap()?;
    if cluster.has_expired(now) {
        page.prose("Certificates have expired. Run \"quorate plan\" to see how to renew them.")?;
        page.gap()?;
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
         measure them now, run \"quorate status -for=30s\".",
        names.join(", ")
    ))?;
    page.gap()
}

fn headline(cluster: &ClusterStatus) -> String {
    let Some(id) = &cluster.id else {
        return "These members are unreachable. The details come from their hosts and the state:"
            .to_owned();
    };
    let (healthy, voters, down) = (cluster.healthy(), cluster.voters(), cluster.down());
    let up = voters - down.len();
    let rest = match cluster.fault_tolerance() {
        None if up <= voters / 2 => {
            return format!(
                "Cluster {id}, seen from {}, has no quorum: {up} of {voters} voting members are \
                 reachable. To regain quorum, bring back {} of: {}.",
                cluster.seen_from,
                voters / 2 + 1 - up,
                down.join(", ")
            );
        }
        None => "It has no quorum".to_owned(),
        Some(0) => "It tolerates no further failures".to_owned(),
        Some(1) => "It tolerates 1 more failure".to_owned(),
        Some(spare) => format!("It tolerates {spare} more failures"),
    };
    let (are, rest) = match cluster.alarms().is_empty() {
        true => ("are healthy", rest),
        false => ("are reachable", format!("{rest}, and it rejects all writes")),
    };
    format!(
        "Cluster {id}, seen from {}: {healthy} of {voters} voting members {are}. {rest}.",
        cluster.seen_from
    )
}

fn cells(member: &MemberStatus, now: i64) -> [String; 8] {
    let role = match (member.is_leader, member.votes) {
        (true, _) => "leader",
        (false, true) => "follower",
        (false, false) => "learner",
    };
    let health = match (&member.error, member.alarms.is_empty()) {
        (Some(error), _) => clean(error).into_owned(),
        (None, true) => "healthy".to_owned(),
        (None, false) => {
            let names: Vec<&str> = member.alarms.iter().map(|alarm| alarm.name()).collect();
            format!("alarm {}", names.join(", "))
        }
    };
    let of_quota = member.quota.map_or_else(String::new, |quota| {
        format!(" ({:.0}% of {} quota)", 100.0 * member.db_size as f64 / quota as f64, size(quota))
    });
    let [db_size, in_use] = match member.version.is_empty() {
        true => Default::default(),
        false => [size(member.db_size) + &of_quota, size(member.db_size_in_use)],
    };
    let next = member.certificates.iter().min_by_key(|certificate| certificate.not_after);
    let next = next.map_or_else(String::new, |next| {
        let name = next.path.rsplit('/').next().unwrap_or_default();
        match next.not_after - now {
            left @ 0.. => format!("{name} in {}", age(left)),
            left => format!("{name} expired {} ago", age(-left)),
        }
    });
    [
        clean(&member.name).into_owned(),
        role.to_owned(),
        health,
        clean(&member.version).into_owned(),
        db_size,
        in_use,
        clean(&member.client_url).into_owned(),
        next,
    ]
}

/// Returns the whole days until a certificate expires, negative if it has expired.
pub fn days_left(certificate: &Expiry, now: i64) -> i64 {
    (certificate.not_after - now).div_euclid(SECONDS_A_DAY)
}

/// Formats the rows as an aligned table, omitting empty columns.
fn aligned(rows: &[[String; 8]]) -> Vec<String> {
    let width =
        |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let columns: Vec<usize> = (0..TITLES.len()).filter(|column| width(*column) > 0).collect();
    let line = |cells: &[String; 8]| {
        let cell = |column: &usize| {
            let width = width(*column).max(TITLES[*column].len());
            format!("{:width$}", cells[*column])
        };
        columns.iter().map(cell).collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    std::iter::once(&TITLES.map(str::to_owned)).chain(rows).map(line).collect()
}

#[cfg(test)]
mod tests {
    use quorate_providers::etcd::api::alarm::Alarm;

    use super::*;
    use crate::view::ViewOptions;

    #[test]
    fn unreachable_members_show_expired_certificates() {
        let member = MemberStatus {
            name: "a".to_owned(),
            error: Some("query failed: refused".to_owned()),
            certificates: vec![Expiry { path: "/pki/ca.crt".to_owned(), not_after: 0 }],
            ..MemberStatus::default()
        };
        let cluster = ClusterStatus { members: vec![member], ..ClusterStatus::default() };
        let mut out = Vec::new();
        let mut page = Page::new(&mut out, ViewOptions::new(false, 80));
        write_cluster(&mut page, &cluster, 3 * SECONDS_A_DAY).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "\
These members are unreachable. The details come from their hosts and the state:

  NAME  HEALTH                 CERT EXPIRES
  a     query failed: refused  ca.crt expired 3 days ago

Certificates have expired. Run \"quorate plan\" to see how to renew them.

"
        );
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
                not_after: 12 * SECONDS_A_DAY,
            }],
            ..MemberStatus::default()
        };
        let mut cluster = ClusterStatus {
            id: Some("cdf8".to_owned()),
            seen_from: "a".to_owned(),
            members: vec![
                member("a", true, None),
                member("b", false, None),
                member("c", false, Some("unreachable")),
            ],
            ..ClusterStatus::default()
        };
        assert!(cells(&cluster.members[0], 15 * SECONDS_A_DAY)[7].ends_with("expired 3 days ago"));
        assert_eq!(
            headline(&cluster),
            "Cluster cdf8, seen from a: 2 of 3 voting members are healthy. It tolerates no further \
             failures."
        );
        let rows: Vec<_> = cluster.members.iter().map(|member| cells(member, 0)).collect();
        assert_eq!(
            aligned(&rows).join("\n"),
            "\
NAME  ROLE      HEALTH       VERSION  DB SIZE                      IN USE   CLIENT URL      CERT EXPIRES
a     leader    healthy      3.5.16   0.25 MB (0% of 2 GiB quota)  0.02 MB  https://a:2379  server.crt in 12 days
b     follower  healthy      3.5.16   0.25 MB (0% of 2 GiB quota)  0.02 MB  https://b:2379  server.crt in 12 days
c     follower  unreachable                                                 https://c:2379  server.crt in 12 days"
        );
        let mut alone = cluster.clone();
        alone.members[0].is_healthy = false;
        alone.members[1] = MemberStatus { name: "b".to_owned(), ..alone.members[2].clone() };
        assert_eq!(
            headline(&alone),
            "Cluster cdf8, seen from a, has no quorum: 1 of 3 voting members are reachable. To \
             regain quorum, bring back 1 of: b, c."
        );
        cluster.members[1].alarms = [Alarm::NoSpace].into();
        assert_eq!(
            headline(&cluster),
            "Cluster cdf8, seen from a: 2 of 3 voting members are reachable. It tolerates no \
             further failures, and it rejects all writes."
        );
        assert_eq!(cells(&cluster.members[1], 0)[2], "alarm NOSPACE");
    }
}
