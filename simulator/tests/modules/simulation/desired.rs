//! The desired configuration of a simulation run, and random edits to it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::Rng;
use super::optional_inputs::{OptionalInputs, PEER_NAME};
use super::run::HOSTS;
use crate::releases::{etcd_binary, unmanaged_inputs};

/// The etcd versions. Each is a valid upgrade from the previous one.
pub(super) const RELEASES: [&str; 3] = ["3.5.36", "3.6.17", "3.7.4"];
pub(super) const DATA_DIRS: [&str; 2] = ["/var/lib/etcd", "/data/etcd"];
pub(super) const AUTHORITIES: [&str; 3] = ["etcd-ca", "ca-2027", "ca-2028"];

/// The file layout of a member under systemd, which depends on the tool that set it up.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Layout {
    #[default]
    Quorate,
    /// etcd is installed from a package and runs as its own user.
    Package,
    /// Each member's certificate has a different file name.
    Kubespray,
    /// The CA is in a different directory than the certificate, and the settings are in YAML.
    Document,
}

/// A mistake in a custom build, which is also the name of the mirror that has it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum BadBinary {
    WrongArchitecture,
    /// The file is not the version that `etcd_version` names.
    WrongVersion,
}

impl BadBinary {
    pub const ALL: [BadBinary; 2] = [BadBinary::WrongArchitecture, BadBinary::WrongVersion];

    pub fn content(self) -> String {
        etcd_binary("", Some(&format!("{self:?}")))
    }
}

/// The content of `main.hcl`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Desired {
    /// The host number and address of each member, by name.
    pub members: BTreeMap<String, (usize, String)>,
    pub is_systemd: bool,
    pub layout: Layout,
    /// The numbers of the hosts with an API server. Each is named like a member on that host.
    pub control_planes: Range<usize>,
    pub release: usize,
    pub bad_binary: Option<BadBinary>,
    /// Whether the release is a custom build instead of the official one.
    pub is_custom_build: bool,
    /// The user of members under systemd, if it is not the module's default.
    pub user: Option<&'static str>,
    pub flag: usize,
    pub flag_of: Option<String>,
    /// Additional entries of `extra_args`.
    pub extra_args: &'static str,
    pub optional: OptionalInputs,
    pub data_dir: usize,
    pub sans: usize,
    pub authorities: Vec<&'static str>,
    pub keep_existing_config: BTreeSet<String>,
    /// The certificate of an adopted CA.
    pub ca_certificate: Option<String>,
    pub ca_key: Option<String>,
    /// Additional blocks, such as `import`.
    pub blocks: String,
}

impl Desired {
    /// Returns the initial configuration, with member `mN` on host N.
    pub fn new(count: usize, is_systemd: bool, release: usize) -> Desired {
        let members = (0..count).map(|host| (format!("m{host}"), placement(host))).collect();
        let authorities = vec![AUTHORITIES[0]];
        Desired { members, is_systemd, release, authorities, ..Desired::default() }
    }

    /// Returns the module inputs that are specific to the runtime.
    fn runtime_inputs(&self, is_unmanaged: bool) -> String {
        let release = RELEASES[self.release];
        if !self.is_systemd {
            let nodes = self
                .control_planes
                .clone()
                .map(|host| format!("m{host} = {:?},", placement(host).1));
            return format!(
                "source = \"builtin:etcd-static-pod\"\n kubernetes_version = \"1.34.1\"\n \
                 image = \"registry.k8s.io/etcd:{release}-0\"\n control_planes = {{ {} }}",
                nodes.collect::<String>()
            );
        }
        let mirror = self.bad_binary.map(|bad| format!("{bad:?}"));
        let mirror = mirror.or(self.is_custom_build.then(|| "custom".to_owned()));
        let mirror = mirror.map(|name| format!("\n etcd_mirror = {name:?}")).unwrap_or_default();
        let user = self.user.map(|user| format!("user = {user:?}\n")).unwrap_or_default();
        let install = match self.layout {
            Layout::Package => format!("package_versions = {{ etcd-server = \"{release}-1\" }}"),
            _ if is_unmanaged => unmanaged_inputs(release),
            _ => format!("etcd_version = {release:?}{mirror}"),
        };
        format!("source = \"builtin:etcd-systemd\"\n {install}\n {user}{}", self.path_inputs())
    }

    fn path_inputs(&self) -> String {
        let own = |(name, (host, _)): (&String, &(usize, String))| {
            let path = format!("/etc/ssl/etcd/ssl/member-node{host}");
            format!("{name} = {{ cert_file = \"{path}.pem\", key_file = \"{path}-key.pem\" }},")
        };
        match self.layout {
            Layout::Quorate | Layout::Package => String::new(),
            Layout::Kubespray => format!(
                "settings_file = \"/etc/etcd.env\"\n ca_file = \"/etc/ssl/etcd/ssl/ca.pem\"\n \
                 member_certificates = {{ {} }}",
                self.members.iter().map(own).collect::<String>()
            ),
            Layout::Document => {
                "settings_file = \"/etc/etcd/etcd.yaml\"\n ca_file = \"/etc/ssl/etcd/ca.pem\""
                    .to_owned()
            }
        }
    }

    /// Renders the configuration. If `is_unmanaged`, the release is already on the hosts.
    pub fn hcl(&self, is_unmanaged: bool) -> String {
        let (members, runtime_inputs) = (&self.members, self.runtime_inputs(is_unmanaged));
        let nodes = self.control_planes.clone().map(|host| (format!("m{host}"), host));
        let hosts = members.iter().map(|(name, (host, _))| (name.clone(), *host));
        let hosts: BTreeMap<String, usize> = hosts.chain(nodes).collect();
        let each =
            |text: fn((&String, &usize)) -> String| hosts.iter().map(text).collect::<String>();
        let of_one = self.flag_of.iter().filter(|name| members.contains_key(*name));
        let of_one: String =
            of_one.map(|name| format!("{name} = {{ log-level = \"debug\" }}")).collect();
        // Members that keep their existing configuration cannot be made to trust another CA, to
        // reject a certificate, or to run a release that Quorate installs.
        let has_release = self.is_systemd && self.layout != Layout::Package && !is_unmanaged;
        let may_stay = |name: &&String| {
            members.contains_key(*name)
                && self.authorities.len() == 1
                && !self.optional.has_revocation_list()
                && !has_release
        };
        let keep_existing_config: Vec<_> =
            self.keep_existing_config.iter().filter(may_stay).collect();
        let mut sans: Vec<String> =
            (0..self.sans).map(|n| format!("etcd{n}.example.org")).collect();
        if self.optional.has_peer_name_in_sans {
            sans.push(PEER_NAME.to_owned());
        }
        let ca =
            [("ca_certificate_pem", &self.ca_certificate), ("ca_private_key_pem", &self.ca_key)];
        let ca: String = ca
            .iter()
            .filter(|_| self.authorities.contains(&"etcd-ca"))
            .filter_map(|(name, pem)| Some(format!("{name} = {:?}\n", pem.as_ref()?)))
            .collect();
        format!(
            "{}data \"host\" \"fake\" {{\n for_each = toset([{}])\n name = each.key\n transport = \"fake\"\n \
             address = each.key\n}}\nmodule \"etcd\" {{\n {runtime_inputs}\n members = {{ {} }}\n hosts = {{ {} }}\n \
             key_algorithm = \"ECDSA-P256\"\n extra_args = {{ snapshot-count = \"1000{}\", {} }}\n \
             {}\n \
             member_extra_args = {{ {of_one} }}\n data_dir = {:?}\n sans = {sans:?}\n \
             certificate_authorities = {:?}\n {ca}keep_existing_config = {keep_existing_config:?}\n}}\n",
            self.blocks,
            each(|(_, host)| format!("\"h{host}\",")),
            members.iter().map(|(name, (_, at))| format!("{name} = {at:?},")).collect::<String>(),
            each(|(name, host)| format!("{name} = data.host.fake[\"h{host}\"],")),
            self.flag,
            self.extra_args,
            self.optional.hcl(),
            DATA_DIRS[self.data_dir],
            self.authorities,
        )
    }

    /// Returns the resource address of a member.
    pub fn addr_of(&self, name: &str) -> String {
        let kind = if self.is_systemd { "etcd_service" } else { "etcd_static_pod" };
        format!("module.etcd.{kind}.member[{name:?}]")
    }

    /// Gives a setting the value that the refusal of a second change names.
    pub fn set(&mut self, member: &str, setting: &str, value: &str) {
        let index = |all: &[&str]| all.iter().position(|of| of.starts_with(value)).unwrap();
        match setting {
            "version" => {
                let (number, source) = value.split_once(' ').unwrap_or((value, ""));
                self.release = RELEASES.iter().position(|of| of.starts_with(number)).unwrap();
                self.layout = match (source, self.layout) {
                    ("from a package", _) => Layout::Package,
                    ("without a package", Layout::Package) => Layout::Quorate,
                    (_, layout) => layout,
                };
            }
            "directories" => self.data_dir = index(&DATA_DIRS),
            "user" => self.user = ["root", "etcd", "kv"].into_iter().find(|of| *of == value),
            "address" => self.members.get_mut(member).unwrap().1 = value.to_owned(),
            "CAs" => {
                let mut named =
                    Vec::from_iter(AUTHORITIES.into_iter().filter(|of| value.contains(of)));
                named.sort_by_key(|name| *name != self.authorities[0]);
                self.authorities = named;
            }
            _ => panic!("unknown setting {setting}"),
        }
    }

    pub fn pick(&self, rng: &mut Rng) -> String {
        self.members.keys().nth(rng.below(self.members.len())).unwrap().clone()
    }

    /// Returns the hosts that have neither a member nor a control plane.
    fn free_hosts(&self) -> Vec<usize> {
        let is_free = |host: &usize| {
            !self.control_planes.contains(host) && self.members.values().all(|(of, _)| of != host)
        };
        (0..HOSTS).filter(is_free).collect()
    }

    /// Adds a member on a free host, and returns its name.
    pub fn add(&mut self, rng: &mut Rng) -> String {
        let free = self.free_hosts();
        if free.is_empty() || self.members.len() > 4 {
            return "none".to_owned();
        }
        let host = free[rng.below(free.len())];
        let mut name = format!("m{host}");
        while self.members.contains_key(&name) {
            name.push('b');
        }
        self.members.insert(name.clone(), placement(host));
        name
    }

    /// Moves a member to a free host under the same name. Returns that name and its previous
    /// placement, or `None` if the member cannot move.
    pub fn move_member(&mut self, rng: &mut Rng) -> Option<(String, (usize, String))> {
        let name = self.pick(rng);
        let (host, _) = self.members[&name];
        let free = self.free_hosts();
        // A control plane keeps its name and its address.
        if self.control_planes.contains(&host) || free.is_empty() {
            return None;
        }
        let previous = self.members.insert(name.clone(), placement(rng.pick(&free)))?;
        Some((name, previous))
    }

    /// Gives new `names` to the members that are on the same hosts as in the `refused`
    /// configuration, unless another member has one of those names here.
    pub fn rename_members(&mut self, names: &BTreeMap<String, String>, refused: &Desired) {
        let mut members = BTreeMap::new();
        let mut blocks: Vec<&str> = self.blocks.split_inclusive("}\n").collect();
        for (name, (host, address)) in &self.members {
            let is_as_refused = refused.members.get(name).is_some_and(|(other, _)| other == host);
            let new_name = if is_as_refused { names.get(name).unwrap_or(name) } else { name };
            members.insert(new_name.clone(), (*host, address.clone()));
            if new_name != name {
                // An `import` block is invalid without its member.
                let keys = [format!("[\"{name}\"]"), format!("[\"{name}/")];
                blocks.retain(|block| !keys.iter().any(|key| block.contains(key)));
            }
        }
        if members.len() == self.members.len() {
            self.blocks = blocks.concat();
            self.members = members;
        }
    }

    /// Returns false if the members' settings are in YAML, which has no keys for a revocation list.
    pub fn supports_revocation(&self) -> bool {
        !self.is_systemd || self.layout != Layout::Document
    }

    fn has_member_on_control_plane(&self) -> bool {
        self.members.values().any(|(host, _)| self.control_planes.contains(host))
    }

    pub fn unused_name_like(&self, name: &str) -> String {
        let mut name = format!("{name}x");
        while self.members.contains_key(&name) {
            name.push('x');
        }
        name
    }

    fn drop_one(&mut self, rng: &mut Rng) -> String {
        let name = self.pick(rng);
        if self.members.len() > 1 {
            self.members.remove(&name);
        }
        name
    }

    /// Makes an edit that restarts every member, and returns its description.
    pub fn change_flag(&mut self) -> String {
        self.flag = (self.flag + 1) % 4;
        "change a flag on all members".to_owned()
    }

    /// Makes a random edit, and returns its description.
    pub fn edit(&mut self, rng: &mut Rng) -> String {
        match rng.below(if self.is_systemd { 19 } else { 16 }) {
            0 | 1 => format!("add {}", self.add(rng)),
            2 => format!("drop {}", self.drop_one(rng)),
            3 => {
                let new = self.add(rng);
                format!("replace {} with {new}", self.drop_one(rng))
            }
            // A control plane keeps its name and its address.
            4 if !self.has_member_on_control_plane() => {
                let old = self.pick(rng);

                let new = self.unused_name_like(&old);
                let placement = self.members.remove(&old).unwrap();
                self.members.insert(new.clone(), placement);
                format!("rename {old} to {new}")
            }
            5 if !self.has_member_on_control_plane() => {
                let name = self.pick(rng);
                let (host, at) = self.members.get_mut(&name).unwrap();
                let net = if at.starts_with("10.0") { "10.1" } else { "10.0" };
                *at = format!("{net}.0.{}", 10 + *host);
                format!("{name} gets the address {at}")
            }
            6 => self.change_flag(),
            7 => {
                self.flag_of =
                    Some(self.pick(rng)).filter(|name| self.flag_of.as_ref() != Some(name));
                format!("per-member flag for {:?}", self.flag_of)
            }
            8 | 9 => {
                self.release = match rng.below(6) {
                    0 => rng.below(RELEASES.len()),
                    1 | 2 => self.release.saturating_sub(1),
                    _ => (self.release + 1).min(RELEASES.len() - 1),
                };
                format!("etcd {}", RELEASES[self.release])
            }
            10 => {
                self.data_dir = 1 - self.data_dir;
                format!("data in {}", DATA_DIRS[self.data_dir])
            }
            11 => {
                self.sans = (self.sans + 1) % 3;
                format!("{} additional SANs", self.sans)
            }
            12 | 13 => {
                let new = AUTHORITIES[rng.below(3)];
                let has_it = self.authorities.contains(&new);
                match rng.below(4) {
                    0 => self.authorities = vec![new],
                    _ if !has_it => self.authorities.push(new),
                    1 => self.authorities.truncate(1),
                    _ => self.authorities.rotate_left(1),
                }
                format!("CAs {:?}", self.authorities)
            }
            16 => {
                self.user = [None, Some("root"), Some("etcd"), Some("kv")][rng.below(4)];
                format!("user {:?}", self.user)
            }
            17 | 18 if matches!(self.layout, Layout::Quorate | Layout::Package) => {
                let is_package = self.layout == Layout::Package;
                self.layout = if is_package { Layout::Quorate } else { Layout::Package };
                format!("layout {:?}", self.layout)
            }
            _ => {
                let name = self.pick(rng);
                if self.keep_existing_config.pop_first().is_none() {
                    self.keep_existing_config.insert(name);
                }
                format!("keep_existing_config {:?}", self.keep_existing_config)
            }
        }
    }
}

/// Returns a host number with its default address.
pub(super) fn placement(host: usize) -> (usize, String) {
    (host, format!("10.0.0.{}", 10 + host))
}

/// Returns the host number and address for a member address.
pub(super) fn placement_of(at: &str) -> Option<(usize, String)> {
    let last: usize = at.rsplit_once('.')?.1.parse().ok()?;
    Some((last.checked_sub(10)?, at.to_owned()))
}
