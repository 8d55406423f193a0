//! The configuration, decoded into typed blocks but not yet evaluated.

pub mod check;
mod decode;
mod files;
mod load;
mod required_version;
#[cfg(test)]
mod tests;
mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use files::{DiskFiles, MAX_FILE_SIZE, MemoryFiles, Source};
pub use load::{
    Builtins, decode_text, has_configuration, is_hcl_file, load, read_text, settings_of,
};
pub use required_version::RequiredVersion;
pub use variables::{Missing, VarInputs, VarSource, root_values, values_of};

pub use crate::context::FileSnapshot;
pub use crate::eval::constant;

use crate::addr::{BlockAddr, ConfigAddr, InstanceAddr, Key, ModuleInstance, ModulePath};
use crate::source::{Sources, Span};
use crate::syntax::{Expr, Reference};
use crate::value::{Text, Type, Value};

/// A loaded configuration: the root module and all its descendants.
#[derive(Debug)]
pub struct Config {
    /// The source files.
    pub sources: Sources,
    /// Modules keyed by path. The root module has the empty path.
    ///
    /// Calls with the same source directory share one `Module`.
    pub modules: BTreeMap<ModulePath, Arc<Module>>,
    /// The settings block of the root module.
    pub settings: Settings,
}

impl Config {
    /// Returns an empty configuration with the same settings.
    #[must_use]
    pub fn settings_only(&self) -> Config {
        let Config { sources, settings, .. } = self;
        Config { settings: settings.clone(), ..Config::empty(".", sources.clone()) }
    }

    /// Returns a configuration with an empty root module in `dir`.
    pub fn empty(dir: &str, sources: Sources) -> Config {
        let root = Module { dir: dir.into(), ..Module::default() };
        let modules = BTreeMap::from([(ModulePath::default(), Arc::new(root))]);
        Config { sources, modules, settings: Settings::default() }
    }

    /// Returns the expression that the caller passes for a module's variable, and the caller's
    /// path.
    pub fn argument(&self, name: &str, module: &ModulePath) -> Option<(&Expr, ModulePath)> {
        let (call, caller) = module.0.split_last()?;
        let caller = ModulePath(caller.to_vec());
        let (_, argument) = self.modules.get(&caller)?.calls.get(call)?.arguments.get(name)?;
        Some((argument, caller))
    }

    /// Returns the expression that defines a local value, an output or a child module's variable,
    /// and the module that contains it. Returns `None` for resources and root variables.
    pub fn definition(
        &self,
        reference: &Reference,
        module: &ModulePath,
    ) -> Option<(&Expr, ModulePath)> {
        let name = reference.path.first()?;
        match &*reference.root {
            "var" => self.argument(name, module),
            "local" => Some((&self.modules.get(module)?.locals.get(name)?.value, module.clone())),
            "module" => {
                let called = module.child(name.clone());
                let output = self.modules.get(&called)?.outputs.get(reference.path.get(1)?)?;
                Some((&output.value, called))
            }
            _ => None,
        }
    }
}

/// The declarations of one module.
#[derive(Debug, Default)]
pub struct Module {
    /// The value of `path.module`.
    pub dir: Text,
    /// `variable` blocks by name.
    pub variables: BTreeMap<Text, Variable>,
    /// Entries of `locals` blocks by name.
    pub locals: BTreeMap<Text, Local>,
    /// `output` blocks by name.
    pub outputs: BTreeMap<Text, Output>,
    /// `resource` and `data` blocks.
    pub blocks: BTreeMap<BlockAddr, Arc<Block>>,
    /// `module` blocks by name.
    pub calls: BTreeMap<Text, Arc<Call>>,
    /// `import` blocks.
    pub imports: Vec<Import>,
    /// `removed` blocks.
    pub removed: Vec<Removed>,
}

/// The `quorate` block.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// `required_version`.
    pub required_version: Option<RequiredVersion>,
    /// `backend "type" { ... }`: its type and attributes.
    pub backend: Option<SettingsBlock>,
    /// `seal { ... }`.
    pub seal: Option<Seal>,
    /// The `sign_command "name" { ... }` blocks by name.
    pub sign_commands: BTreeMap<Text, SignCommandBlock>,
}

impl Settings {
    /// Returns the recipients in the `seal` block.
    pub fn recipients(&self) -> BTreeSet<String> {
        let listed = self.seal.iter().flat_map(|seal| &seal.recipients);
        listed.map(|(recipient, _)| recipient.clone()).collect()
    }

    /// Checks `required_version`, for a command that ignores other errors in the configuration.
    ///
    /// # Errors
    /// See [`RequiredVersion::check`].
    pub fn check_required_version(&self) -> Result<(), Box<crate::diag::Diagnostic>> {
        self.required_version.as_ref().map_or(Ok(()), RequiredVersion::check)
    }
}

/// The `seal` block, which configures the encryption of secrets in the state.
#[derive(Clone, Debug)]
pub struct Seal {
    /// The age recipients (public keys) to encrypt for, with their spans.
    pub recipients: Vec<(String, Span)>,
    /// How to decrypt the secrets on this machine.
    pub unseal: UnsealMethods,
    /// The block's header.
    pub span: Span,
}

/// A `sign_command` block, which gets certificates from a CA whose key is elsewhere.
#[derive(Clone, Debug)]
pub struct SignCommandBlock {
    /// `command`: a shell command that reads a CSR and prints a certificate chain.
    pub command: String,
    /// The block's header.
    pub span: Span,
}

/// The configured methods for decrypting secrets. Contains no secrets itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct UnsealMethods {
    /// The path of the age identity file.
    pub identity: Option<String>,
}

/// A nested settings block whose attributes are constants.
#[derive(Clone, Debug)]
pub struct SettingsBlock {
    /// The block's label, if any.
    pub label: Option<Text>,
    /// The attributes, evaluated without any scope.
    pub attrs: BTreeMap<Text, (Value, Span)>,
    /// The block's header.
    pub span: Span,
}

/// A `variable` block.
#[derive(Debug)]
pub struct Variable {
    /// `type`. Defaults to `any`.
    pub ty: Type,
    /// True if a command-line value is a literal string rather than an expression. This holds for
    /// `string`, `number` and `bool`, and for variables without a type.
    pub literal: bool,
    /// `default`, already converted to the type.
    pub default: Option<Value>,
    /// `description`.
    pub description: Option<String>,
    /// `sensitive`.
    pub sensitive: bool,
    /// `nullable`. Defaults to true.
    pub nullable: bool,
    /// `validation` blocks.
    pub validations: Vec<Validation>,
    /// The block's header.
    pub span: Span,
}

/// A `validation` block of a variable.
#[derive(Clone, Debug)]
pub struct Validation {
    /// `condition`.
    pub condition: Expr,
    /// `error_message`.
    pub message: Expr,
    /// The block's header.
    pub span: Span,
}

/// One entry of a `locals` block.
#[derive(Debug)]
pub struct Local {
    /// The value expression.
    pub value: Expr,
    /// The span of the name.
    pub span: Span,
}

/// An `output` block.
#[derive(Debug)]
pub struct Output {
    /// `value`.
    pub value: Expr,
    /// `description`.
    pub description: Option<String>,
    /// `sensitive`.
    pub sensitive: bool,
    /// `depends_on`.
    pub depends_on: Vec<Depends>,
    /// The block's header.
    pub span: Span,
}

/// One entry of a `depends_on` list.
#[derive(Clone, Debug, PartialEq)]
pub struct Depends {
    /// The dependency.
    pub on: DependsOn,
    /// The span of the reference.
    pub span: Span,
}

/// The target of a `depends_on` reference.
#[derive(Clone, Debug, PartialEq)]
pub enum DependsOn {
    /// A resource or data block, with all its instances.
    Block(BlockAddr),
    /// Everything in a child module.
    Module(Text),
    /// `var.x` or `local.x`, in an output's list.
    Named(Text, Text),
}

/// A `resource` or `data` block.
#[derive(Debug)]
pub struct Block {
    /// The address within the module.
    pub addr: BlockAddr,
    /// `count` or `for_each`.
    pub repetition: Repetition,
    /// `depends_on`.
    pub depends_on: Vec<Depends>,
    /// `lifecycle`.
    pub lifecycle: Lifecycle,
    /// All other attributes by name, each with the span of its name and its expression.
    pub attrs: BTreeMap<Text, (Span, Expr)>,
    /// The block's header.
    pub span: Span,
}

/// How a block expands into instances.
#[derive(Clone, Debug, Default)]
pub enum Repetition {
    /// The block has one instance, without a key.
    #[default]
    Single,
    /// `count = ...`
    Count(Expr),
    /// `for_each = ...`
    ForEach(Expr),
}

/// The `lifecycle` block.
#[derive(Debug, Default)]
pub struct Lifecycle {
    /// `create_before_destroy`.
    pub create_before_destroy: bool,
    /// `prevent_destroy`.
    pub prevent_destroy: bool,
    /// `ignore_changes`.
    pub ignore_changes: IgnoreChanges,
}

/// The attributes whose changes are ignored.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum IgnoreChanges {
    /// No attribute is ignored.
    #[default]
    None,
    /// `all`: every attribute is ignored.
    All,
    /// The attributes with these names are ignored.
    Names(Vec<Text>),
}

/// A `module` block.
#[derive(Debug)]
pub struct Call {
    /// The name of the call.
    pub name: Text,
    /// `source` as written.
    pub source: Text,
    /// The span of `source`.
    pub source_span: Span,
    /// `count` or `for_each`.
    pub repetition: Repetition,
    /// `depends_on`.
    pub depends_on: Vec<Depends>,
    /// The values of the child module's input variables.
    pub arguments: BTreeMap<Text, (Span, Expr)>,
    /// The block's header.
    pub span: Span,
}

impl Call {
    /// Returns true if the called module is built into Quorate.
    pub fn is_builtin(&self) -> bool {
        self.source.starts_with(load::BUILTIN)
    }
}

/// A `removed` block: the objects of a module leave the state, and stay on their hosts.
#[derive(Debug)]
pub struct Removed {
    /// The module, relative to the one that contains the block. It stands for all its instances.
    pub from: ModulePath,
    /// The span of the `from` address.
    pub span: Span,
}

/// An `import` block.
#[derive(Debug)]
pub struct Import {
    /// The module calls in the target address, each with its instance key.
    pub module: Vec<(Text, Option<Expr>)>,
    /// The target resource.
    pub block: BlockAddr,
    /// The instance key of the target.
    pub key: Option<Expr>,
    /// The span of the `to` address.
    pub to: Span,
    /// The import ID of the existing object.
    pub id: Expr,
    /// `for_each`.
    pub for_each: Option<Expr>,
    /// The block's header.
    pub span: Span,
}

impl Import {
    /// Returns the target address without instance keys.
    pub fn target(&self) -> ConfigAddr {
        let module = ModulePath(self.module.iter().map(|(call, _)| call.clone()).collect());
        ConfigAddr { module, block: self.block.clone() }
    }

    /// Returns the instance key expressions in the target address.
    pub fn keys(&self) -> impl Iterator<Item = &Expr> {
        self.module.iter().filter_map(|(_, key)| key.as_ref()).chain(&self.key)
    }

    /// Returns the target address with its instance keys evaluated.
    ///
    /// # Errors
    /// Returns the first error from `evaluate`.
    pub fn address<E>(
        &self,
        mut evaluate: impl FnMut(&Expr) -> Result<Key, E>,
    ) -> Result<InstanceAddr, E> {
        let mut key = |key: &Option<Expr>| key.as_ref().map(&mut evaluate).transpose();
        let mut module = ModuleInstance::default();
        for (call, instance) in &self.module {
            module = module.child(call.clone(), key(instance)?);
        }
        let key = key(&self.key)?;
        Ok(InstanceAddr { module, block: self.block.clone(), key, deposed: None })
    }
}
