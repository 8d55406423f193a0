//! Module, resource and instance addresses. `Display` and `FromStr` round-trip.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::readable::is_unsafe_to_print;
use crate::syntax::unescape;
use crate::value::{Text, stored_as_text};

/// The key of one instance of a repeated block.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Key {
    /// `[0]`, from `count`.
    Index(u64),
    /// `["name"]`, from `for_each`.
    Name(Text),
}

/// A static module address: the module calls from the root. Empty for the root module.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ModulePath(pub Vec<Text>);

/// A module instance address: the module calls from the root, each with its instance key.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ModuleInstance(pub Vec<(Text, Option<Key>)>);

/// The first step of the address of an object on a lost host. No module call can have this name.
const LOST_HOST_STEP: &str = "lost host";
/// How that step is written, in place of `module.NAME`.
const LOST_HOST: &str = "lost_host";

impl ModuleInstance {
    /// Returns the address that contains the objects of a lost host: `lost_host["10.0.0.8"]`.
    pub fn lost_host(address: &Text) -> ModuleInstance {
        ModuleInstance(vec![(LOST_HOST_STEP.into(), Some(Key::Name(address.clone())))])
    }

    /// Returns the static address, without instance keys.
    pub fn path(&self) -> ModulePath {
        ModulePath(self.0.iter().map(|(name, _)| name.clone()).collect())
    }

    /// Returns true if an object is in this module instance, or in a module that it calls.
    pub fn contains(&self, addr: &InstanceAddr) -> bool {
        addr.module.0.starts_with(&self.0)
    }

    /// Returns the address of an instance of a child module.
    pub fn child(&self, call: Text, key: Option<Key>) -> ModuleInstance {
        let mut calls = self.0.clone();
        calls.push((call, key));
        ModuleInstance(calls)
    }
}

impl ModulePath {
    /// Returns the path of a module that is given relative to this one.
    pub fn join(&self, relative: &ModulePath) -> ModulePath {
        ModulePath([self.0.as_slice(), relative.0.as_slice()].concat())
    }

    /// Returns true if an object is in any instance of this module, or in a module that it calls.
    pub fn contains(&self, addr: &InstanceAddr) -> bool {
        let calls = addr.module.0.iter().map(|(name, _)| name);
        calls.take(self.0.len()).eq(&self.0)
    }

    /// Returns the path of a child module.
    pub fn child(&self, call: Text) -> ModulePath {
        let mut calls = self.0.clone();
        calls.push(call);
        ModulePath(calls)
    }
}

/// Whether a block is a managed resource or a data source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// A `resource` block.
    Managed,
    /// A `data` block.
    Data,
}

/// A resource address relative to its module: `pki_ca.etcd`, `data.host.etcd`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BlockAddr {
    /// Managed resource or data source.
    pub mode: Mode,
    /// The resource type.
    pub kind: Text,
    /// The name of the block.
    pub name: Text,
}

/// An absolute resource address, without instance keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigAddr {
    /// The module.
    pub module: ModulePath,
    /// The block within the module.
    pub block: BlockAddr,
}

/// The key that distinguishes the deposed objects of one instance: `9035a5bf`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DeposedKey(pub u32);

/// The address of a resource instance's current object or of one of its deposed objects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceAddr {
    /// The module instance.
    pub module: ModuleInstance,
    /// The block within the module.
    pub block: BlockAddr,
    /// The instance key, if the block uses `count` or `for_each`.
    pub key: Option<Key>,
    /// The key of a deposed object that is waiting to be destroyed. Deposed objects appear only in
    /// the state, never in the configuration.
    pub deposed: Option<DeposedKey>,
}

impl InstanceAddr {
    /// Returns the address of the block that declares this instance.
    pub fn config(&self) -> ConfigAddr {
        ConfigAddr { module: self.module.path(), block: self.block.clone() }
    }

    /// Returns the address without the deposed key.
    pub fn instance(&self) -> InstanceAddr {
        InstanceAddr { deposed: None, ..self.clone() }
    }

    /// Returns the address of a deposed object of this instance.
    pub fn with_deposed(&self, key: DeposedKey) -> InstanceAddr {
        InstanceAddr { deposed: Some(key), ..self.clone() }
    }

    /// Returns the address that this object has in the record of a lost host.
    pub fn on_lost_host(&self, address: &Text) -> InstanceAddr {
        let mut module = ModuleInstance::lost_host(address);
        module.0.extend(self.module.0.iter().cloned());
        InstanceAddr { module, ..self.clone() }
    }

    /// Returns true if the object is in the record of a lost host.
    pub fn is_on_lost_host(&self) -> bool {
        self.module.0.first().is_some_and(|(name, _)| &**name == LOST_HOST_STEP)
    }

    /// Returns the address of the object's lost host and the object's original address, if it is in
    /// the record of a lost host.
    pub fn split_lost_host(&self) -> Option<(&Text, InstanceAddr)> {
        match self.module.0.split_first()? {
            ((name, Some(Key::Name(address))), calls) if &**name == LOST_HOST_STEP => {
                let module = ModuleInstance(calls.to_vec());
                Some((address, InstanceAddr { module, ..self.clone() }))
            }
            _ => None,
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Key::Index(index) => write!(f, "[{index}]"),
            Key::Name(name) => write!(f, "[{}]", quoted(name)),
        }
    }
}

/// Writes one step of a module address, without its key.
fn write_step(f: &mut fmt::Formatter<'_>, index: usize, name: &str) -> fmt::Result {
    match index {
        0 if name == LOST_HOST_STEP => f.write_str(LOST_HOST),
        0 => write!(f, "module.{name}"),
        _ => write!(f, ".module.{name}"),
    }
}

impl fmt::Display for ModulePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, name) in self.0.iter().enumerate() {
            write_step(f, index, name)?;
        }
        Ok(())
    }
}

impl fmt::Display for ModuleInstance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (name, key)) in self.0.iter().enumerate() {
            write_step(f, index, name)?;
            if let Some(key) = key {
                key.fmt(f)?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for BlockAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let data = if self.mode == Mode::Data { "data." } else { "" };
        write!(f, "{data}{}.{}", self.kind, self.name)
    }
}

impl fmt::Display for ConfigAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dot = if self.module.0.is_empty() { "" } else { "." };
        write!(f, "{}{dot}{}", self.module, self.block)
    }
}

impl fmt::Display for InstanceAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dot = if self.module.0.is_empty() { "" } else { "." };
        write!(f, "{}{dot}{}", self.module, self.block)?;
        if let Some(key) = &self.key {
            key.fmt(f)?;
        }
        if let Some(key) = self.deposed {
            write!(f, "{DEPOSED}{key})")?;
        }
        Ok(())
    }
}

/// The text between an instance's address and the key of its deposed object.
const DEPOSED: &str = " (deposed object ";

/// Writes eight hexadecimal digits.
impl fmt::Display for DeposedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

/// Returns `text` as an HCL string literal, escaping quotes, backslashes, template openers and
/// characters that are unsafe to print to a terminal.
pub fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '$' | '%' if chars.peek() == Some(&'{') => out.extend([c, c]),
            c if is_unsafe_to_print(c) => out.push_str(&format!("\\u{:04x}", c as u32)),
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

/// Returns an address as one shell word, for a command that the user copies from a message. An
/// instance key can contain any text, and may come from an untrusted state.
pub fn shell_quoted(addr: impl fmt::Display) -> String {
    format!("'{}'", addr.to_string().replace('\'', r"'\''"))
}

/// An error from parsing an address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a resource address: {reason}")]
pub struct AddrError {
    /// The input that failed to parse.
    pub text: String,
    /// The reason, as a fragment.
    pub reason: &'static str,
}

impl std::str::FromStr for InstanceAddr {
    type Err = AddrError;

    fn from_str(text: &str) -> Result<Self, AddrError> {
        let mut parser = Parser { text, rest: text };
        let module = parser.modules()?;
        parser.object(module)
    }
}

/// Parses an instance address and discards its instance keys.
impl std::str::FromStr for ConfigAddr {
    type Err = AddrError;

    fn from_str(text: &str) -> Result<Self, AddrError> {
        text.parse().map(|addr: InstanceAddr| addr.config())
    }
}

stored_as_text!(InstanceAddr, ConfigAddr);

/// A module instance address, optionally followed by a resource and its instance key.
pub type Partial = (ModuleInstance, Option<(BlockAddr, Option<Key>)>);

/// Parses a resource address or a module address such as `module.a["x"]`.
///
/// # Errors
/// Fails if `text` is not a valid address.
pub fn parse_partial(text: &str) -> Result<Partial, AddrError> {
    let mut parser = Parser { text, rest: text };
    let module = parser.modules()?;
    if parser.rest.is_empty() && !module.0.is_empty() {
        return Ok((module, None));
    }
    let InstanceAddr { module, block, key, .. } = parser.object(module)?;
    Ok((module, Some((block, key))))
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl Parser<'_> {
    fn modules(&mut self) -> Result<ModuleInstance, AddrError> {
        let mut module = self.lost_host()?;
        while self.eat("module.") {
            let name = self.name()?;
            module = module.child(name, self.key()?);
            if self.rest.is_empty() {
                break;
            }
            self.expect(".", "expected a dot followed by a name")?;
        }
        Ok(module)
    }

    /// Parses the prefix of a lost host, if there is one. A resource type is never followed by `[`.
    fn lost_host(&mut self) -> Result<ModuleInstance, AddrError> {
        let rest = self.rest.strip_prefix(LOST_HOST).filter(|rest| rest.starts_with('['));
        let Some(rest) = rest else { return Ok(ModuleInstance::default()) };
        self.rest = rest;
        let Some(Key::Name(address)) = self.key()? else {
            return Err(self.error("the address of a lost host must be in quotes"));
        };
        if !self.rest.is_empty() {
            self.expect(".", "expected a dot followed by a name")?;
        }
        Ok(ModuleInstance::lost_host(&address))
    }

    fn object(mut self, module: ModuleInstance) -> Result<InstanceAddr, AddrError> {
        let mode = if self.eat("data.") { Mode::Data } else { Mode::Managed };
        let kind = self.name()?;
        self.expect(".", "expected a dot followed by a name")?;
        let name = self.name()?;
        let key = self.key()?;
        let deposed = self.deposed()?;
        if !self.rest.is_empty() {
            return Err(self.error("unexpected characters after the address"));
        }
        Ok(InstanceAddr { module, block: BlockAddr { mode, kind, name }, key, deposed })
    }

    fn deposed(&mut self) -> Result<Option<DeposedKey>, AddrError> {
        let Some(rest) = self.rest.strip_prefix(DEPOSED) else { return Ok(None) };
        let digits = rest.strip_suffix(')').filter(|digits| digits.len() == 8);
        let key = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok());
        self.rest = "";
        key.map(|key| Some(DeposedKey(key))).ok_or_else(|| self.error("invalid deposed key"))
    }

    fn error(&self, reason: &'static str) -> AddrError {
        AddrError { text: self.text.to_owned(), reason }
    }

    /// Consumes `text` if the remaining input starts with it.
    fn eat(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn expect(&mut self, text: &str, reason: &'static str) -> Result<(), AddrError> {
        if self.eat(text) { Ok(()) } else { Err(self.error(reason)) }
    }

    fn name(&mut self) -> Result<Text, AddrError> {
        let is_name = |c: char| c.is_alphanumeric() || c == '_' || c == '-';
        let end = self.rest.find(|c| !is_name(c)).unwrap_or(self.rest.len());
        let (name, rest) = self.rest.split_at(end);
        self.rest = rest;
        if name.is_empty() { Err(self.error("expected a name")) } else { Ok(name.into()) }
    }

    fn key(&mut self) -> Result<Option<Key>, AddrError> {
        if !self.eat("[") {
            return Ok(None);
        }
        let key = if self.eat("\"") {
            self.string_key()?
        } else {
            let end = self.rest.find(']').ok_or_else(|| self.error("missing closing bracket"))?;
            let (index, rest) = self.rest.split_at(end);
            self.rest = rest;
            Key::Index(index.parse().map_err(|_| self.error("the index is not a number"))?)
        };
        self.expect("]", "missing closing bracket")?;
        Ok(Some(key))
    }

    /// Parses a string key, including its closing quote.
    fn string_key(&mut self) -> Result<Key, AddrError> {
        let mut escaped = false;
        let end = self.rest.find(|c: char| {
            let closes = c == '"' && !escaped;
            escaped = c == '\\' && !escaped;
            closes
        });
        let end = end.ok_or_else(|| self.error("missing closing quote"))?;
        let name = unescape(&self.rest[..end]).ok_or_else(|| self.error("invalid escape"))?;
        self.rest = &self.rest[end + 1..];
        Ok(Key::Name(name.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn print_and_parse_are_inverses() {
        for text in [
            "pki_ca.etcd",
            "data.host.etcd[\"infra0\"]",
            "module.a[0].module.b[\"x.y]\"].etcd_static_pod.this[\"in\\\"fra\"]",
            "host_file.x[\"$${a}\\n\\u0001\"]",
            "host_file.x[\"$$\"]",
            "host_file.x[\"\\u202e\"]",
            "host_file.x[0] (deposed object 00c0ffee)",
            "lost_host[\"10.0.0.8\"].host_file.x",
            "lost_host[\"10.0.0.8\"].module.lost_host[\"a\"].lost_host.x",
        ] {
            let addr: InstanceAddr = text.parse().unwrap();
            assert_eq!(addr.to_string(), text);
        }
    }

    #[test]
    fn malformed_addresses_are_rejected() {
        for text in [
            "",
            "a",
            "a.",
            "a.b[",
            "a.b[x]",
            "a.b[\"",
            "a.b.c",
            "module.x",
            "a.b[0]x",
            "lost_host[0].a.b",
            "lost_host[\"a\"]",
            "a.b (deposed object 1)",
        ] {
            assert!(text.parse::<InstanceAddr>().is_err(), "{text}");
        }
    }
}
