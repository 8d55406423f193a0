//! Carries the environment, the limits and the scheduling of the members' units over.

use std::collections::BTreeMap;

use quorate_engine::value::Value;
use quorate_providers::etcd::runner::unit_settings::{DIRECTIVES, no_directives, no_environment};

use super::{RunningCluster, RunningMember};

/// The module input, and the name of a directive or a variable.
type Key = (&'static str, String);

impl RunningMember {
    /// Reads the files, and not the process, because only root can change those.
    pub(super) fn own_unit_settings(&self) -> BTreeMap<Key, String> {
        let file = self.environment_file().and_then(|path| self.text(&path)).unwrap_or_default();
        let in_unit = self.unit_settings("Environment").filter_map(shlex::split).flatten();
        let in_file = file.lines().filter_map(shlex::split).map(|words| words.join(" "));
        let command = self.unit_setting("ExecStart").unwrap_or_default();
        let variables =
            in_unit.map(|pair| pair.replace("%%", "%")).chain(in_file).filter_map(|pair| {
                let (name, value) = pair.split_once('=')?;
                let mut words = command.split(|c: char| !c.is_alphanumeric() && c != '_');
                let is_flag = name.starts_with("ETCD") || words.any(|word| word == name);
                if is_flag {
                    return None;
                }
                Some((("extra_envs", name.to_owned()), value.to_owned()))
            });
        let set = DIRECTIVES.iter().filter_map(|(name, _)| Some((*name, self.unit_setting(name)?)));
        let set = set.filter(|&(name, value)| {
            (name, value) != ("LimitNOFILE", "65536") && !value.is_empty()
        });
        let set = set.map(|(name, value)| (("unit_settings", name.to_owned()), value.to_owned()));
        set.chain(variables).collect()
    }
}

impl RunningCluster {
    /// Returns true if all members have a setting, and it is valid and does not look like a secret.
    pub(super) fn preserves(&self, (key @ (input, name), value): &(Key, String)) -> bool {
        let validate = if *input == "extra_envs" { no_environment } else { no_directives };
        let pair = format!("{name}={value}").to_uppercase();
        self.members.iter().all(|member| member.own_unit_settings().get(key) == Some(value))
            && validate(&Value::object([(&**name, value.as_str().into())])).is_none()
            && !["PASS", "SECRET", "TOKEN", "KEY", "AUTH", "@"]
                .iter()
                .any(|word| pair.contains(word))
    }

    pub(super) fn unit_inputs(&self) -> impl Iterator<Item = (&'static str, Value)> {
        let settings = self.members.iter().take(1).flat_map(RunningMember::own_unit_settings);
        let mut inputs: BTreeMap<_, Vec<(String, Value)>> = BTreeMap::new();
        for ((input, name), value) in settings.filter(|setting| self.preserves(setting)) {
            inputs.entry(input).or_default().push((name, value.into()));
        }
        inputs.into_iter().map(|(input, entries)| (input, Value::object(entries)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::findings::tests::member;
    use super::*;
    use quorate_providers::modules::Runner;

    #[test]
    fn only_common_settings_without_secrets_are_carried_over() {
        let members = ["1G", "2G"].map(|memory| {
            let unit = format!(
                "Nice=-10\nMemoryMax={memory}\nLimitNOFILE=65536\nEnvironmentFile=-/env\n\
                 Environment=ARGS= \"A=5%% b\" ETCD_NAME=a\nExecStart=etcd $ARGS"
            );
            let file = "# B=1\nGOGC='50'\nHTTPS_PROXY=http://a:hunter2@proxy";
            let mut member = member("3.5.36", "enabled", &[("/unit", &unit), ("/env", file)]);
            member.unit.as_mut().unwrap().files = vec!["/unit".to_owned()];
            member
        });
        let cluster = RunningCluster {
            runner: Runner::Systemd,
            id: "c".into(),
            members: members.into(),
            control_plane: None,
        };
        assert_eq!(
            Value::object(cluster.unit_inputs()).to_json().unwrap().to_string(),
            r#"{"extra_envs":{"A":"5% b","GOGC":"50"},"unit_settings":{"Nice":"-10"}}"#
        );
        let text = format!("{:?}", cluster.findings(0));
        assert!(
            text.contains("MemoryMax") && text.contains("HTTPS_PROXY") && !text.contains("hunter2")
        );
    }
}
