//! Tells an edit of a unit from the other reason for systemd's `NeedDaemonReload`.
//!
//! Since systemd 255, that property is true for every unit once any unit was enabled or disabled
//! without a reload, as snapd does with each refresh (`unit_need_daemon_reload` in
//! `src/core/unit.c`). Taking that for drift would restart every member. The unit's files are then
//! compared with `/run/systemd/systemd-units-load`, which has the time of the last reload.

/// A unit that needs a reload only if all do.
pub(super) const UNIT_WITHOUT_FILES: &str = "init.scope";
/// Generators and `systemctl set-property` write here, and systemd has loaded what they wrote.
const WRITTEN_BY_SYSTEMD: [&str; 2] = ["/run/", "/etc/systemd/system.control/"];

/// Returns true if a path that has changed since the last reload is an edit of the unit `name`,
/// which systemd has loaded from these `files`.
pub(super) fn is_own_edit(path: &str, name: &str, files: &[&str]) -> bool {
    if WRITTEN_BY_SYSTEMD.iter().any(|directory| path.starts_with(directory)) {
        return false;
    }
    files.contains(&path) || path.starts_with(&format!("/etc/systemd/system/{name}.d/"))
}

#[cfg(test)]
mod tests {
    use quorate_engine::world::{Query, Reply};

    use crate::script::{Answer, Scripts, ask};

    const UNIT: &str = "/etc/systemd/system/etcd.service";
    const GENERATED: &str = "/run/systemd/system/service.d/zzz-lxc-service.conf";

    #[test]
    fn flag_of_all_units_is_no_edit() {
        let scripts = Scripts {
            name: "infra0".to_owned(),
            root: String::new(),
            binaries: Default::default(),
            files: Default::default(),
            compressor: Default::default(),
        };
        for (of_all, of_unit, changed, expected) in [
            ("no", "no", "", false),
            ("no", "yes", "", true),
            ("yes", "yes", "", false),
            ("yes", "yes", UNIT, true),
            ("yes", "yes", "/etc/systemd/system/etcd.service.d/new.conf", true),
            ("yes", "yes", "/etc/systemd/system/other.service", false),
            ("yes", "yes", GENERATED, false),
        ] {
            let output = format!(
                "\n@quorate ask\n@units\nId=init.scope\nNeedDaemonReload={of_all}\n\n\
                 Id=etcd.service\nNeedDaemonReload={of_unit}\nFragmentPath={UNIT}\n\
                 DropInPaths={GENERATED}\n\n@status 0\n@changed\n{changed}\n@end\n"
            );
            let answer = Answer { output: output.into_bytes().into(), ..Answer::default() };
            let queries = [Query::Unit { name: "etcd.service".to_owned() }];
            let replies = ask::parse(&scripts, &queries, &answer).unwrap();
            let [Ok(Reply::Unit(unit))] = &replies[..] else { panic!("{replies:?}") };
            assert_eq!(unit.needs_reload, expected, "{of_all} {of_unit} {changed}");
        }
    }
}
