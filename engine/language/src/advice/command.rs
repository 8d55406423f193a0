//! A command that advice names, without the options of the current run.

use serde::{Deserialize, Serialize};

use crate::addr::shell_quoted;

/// The subcommands that advice can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each variant is the subcommand of that name")]
pub enum Quorate {
    Adopt,
    Apply,
    CertForget,
    CertIssue,
    CertList,
    Defrag,
    Destroy,
    Etcdctl,
    Explain,
    ForceUnlock,
    Init,
    KubernetesExportKeys,
    KubernetesKubeconfig,
    Plan,
    Restart,
    Restore,
    Show,
    SnapshotDiff,
    SnapshotExport,
    SnapshotList,
    SnapshotSave,
    SnapshotShow,
    SnapshotVerify,
    StateList,
    StateMv,
    StatePull,
    StatePush,
    StateRecover,
    StateReseal,
    StateRm,
    Status,
}

/// An argument. It has a variant of its own if the CLI or the simulator decides something from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Argument {
    /// An operand, a placeholder such as `FILE`, or any other flag.
    Word(String),
    /// The address of an object, a module or a snapshot, as an operand.
    Address(String),
    /// The path of a saved plan, which contains its variables and options.
    SavedPlan(String),
    /// The SSH destination that takes the place of a state.
    Host(String),
    /// `-target`, with an address.
    Target(String),
    /// `-exclude`, with an address.
    Exclude(String),
    /// `-replace`, with an address.
    Replace(String),
    /// `-renew-only`
    RenewOnly,
}

/// How a command relates to the current run, which decides the options that it inherits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// It repeats or resumes the run, and covers the same objects.
    SameRun,
    /// It works on the same clusters, and leaves out what the operator has excluded.
    SameClusters,
    /// It covers what its own arguments say, whatever `-target` or `-exclude` the run has.
    /// Advice about Kubernetes needs this, because a targeted etcd cluster does not include it.
    AsWritten,
    /// It is for another working directory, and inherits nothing.
    Elsewhere,
}

/// A command that the operator is advised to run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdvisedCommand {
    /// The subcommand.
    pub subcommand: Quorate,
    /// The arguments that the advice itself needs.
    pub arguments: Vec<Argument>,
    /// The relation to the current run.
    pub scope: Scope,
}

impl Quorate {
    /// Returns the name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Quorate::Adopt => "adopt",
            Quorate::Apply => "apply",
            Quorate::CertForget => "cert forget",
            Quorate::CertIssue => "cert issue",
            Quorate::CertList => "cert list",
            Quorate::Defrag => "defrag",
            Quorate::Destroy => "destroy",
            Quorate::Etcdctl => "etcdctl",
            Quorate::Explain => "explain",
            Quorate::ForceUnlock => "force-unlock",
            Quorate::Init => "init",
            Quorate::KubernetesExportKeys => "kubernetes export-keys",
            Quorate::KubernetesKubeconfig => "kubernetes kubeconfig",
            Quorate::Plan => "plan",
            Quorate::Restart => "restart",
            Quorate::Restore => "restore",
            Quorate::Show => "show",
            Quorate::SnapshotDiff => "snapshot diff",
            Quorate::SnapshotExport => "snapshot export",
            Quorate::SnapshotList => "snapshot list",
            Quorate::SnapshotSave => "snapshot save",
            Quorate::SnapshotShow => "snapshot show",
            Quorate::SnapshotVerify => "snapshot verify",
            Quorate::StateList => "state list",
            Quorate::StateMv => "state mv",
            Quorate::StatePull => "state pull",
            Quorate::StatePush => "state push",
            Quorate::StateRecover => "state recover",
            Quorate::StateReseal => "state reseal",
            Quorate::StateRm => "state rm",
            Quorate::Status => "status",
        }
    }

    /// Returns the command with one argument.
    pub fn with(self, argument: impl Into<Argument>) -> AdvisedCommand {
        AdvisedCommand::from(self).with(argument)
    }

    /// Returns the command with these arguments.
    pub fn with_all(self, arguments: impl IntoIterator<Item: Into<Argument>>) -> AdvisedCommand {
        arguments.into_iter().fold(self.into(), AdvisedCommand::with)
    }

    /// Returns the command with another scope than [`Scope::SameClusters`].
    pub fn scope(self, scope: Scope) -> AdvisedCommand {
        AdvisedCommand::from(self).scope(scope)
    }
}

impl From<Quorate> for AdvisedCommand {
    fn from(subcommand: Quorate) -> AdvisedCommand {
        // `adopt` needs an empty directory, and `explain` none.
        let scope = match subcommand {
            Quorate::Adopt | Quorate::Explain => Scope::Elsewhere,
            _ => Scope::SameClusters,
        };
        AdvisedCommand { subcommand, arguments: Vec::new(), scope }
    }
}

impl AdvisedCommand {
    /// Adds an argument.
    pub fn with(mut self, argument: impl Into<Argument>) -> AdvisedCommand {
        let argument = argument.into();
        // An inherited `-target` would widen the command, and `-exclude` conflicts with `-target`.
        if matches!(argument, Argument::Target(_) | Argument::Exclude(_)) {
            self.scope = Scope::AsWritten;
        }
        self.arguments.push(argument);
        self
    }

    /// Sets the scope.
    pub fn scope(self, scope: Scope) -> AdvisedCommand {
        AdvisedCommand { scope, ..self }
    }

    /// Returns true if the command works only with the cluster's state in the working directory.
    pub fn needs_state(&self) -> bool {
        if self.scope == Scope::Elsewhere {
            return false;
        }
        match self.subcommand {
            Quorate::Init | Quorate::StateRecover => false,
            Quorate::SnapshotShow => self.arguments.is_empty(),
            _ => !self.arguments.iter().any(|argument| matches!(argument, Argument::Host(_))),
        }
    }

    /// Returns the line for a shell. The `directory` for `-C` and the `options` are already quoted.
    pub fn line(&self, directory: Option<&str>, options: &[String]) -> String {
        let mut words = vec!["quorate".to_owned()];
        words.extend(directory.map(|directory| format!("-C {directory}")));
        words.push(self.subcommand.name().to_owned());
        // `etcdctl` passes on everything after its first operand, so the options come first.
        words.extend_from_slice(options);
        words.extend(self.arguments.iter().map(|argument| argument.quoted(self.subcommand)));
        words.join(" ")
    }
}

impl Argument {
    fn quoted(&self, subcommand: Quorate) -> String {
        match self {
            Argument::Word(word) => quoted_if_needed(word),
            Argument::Address(address) => shell_quoted(address),
            // The placeholder stands in a sentence.
            Argument::SavedPlan(path) if path == "FILE" => path.clone(),
            // Terraform prints the path in double quotes.
            Argument::SavedPlan(path) if is_literal(path) => format!("\"{path}\""),
            Argument::SavedPlan(path) => shell_quoted(path),
            Argument::Host(host) if subcommand == Quorate::SnapshotSave => {
                format!("-host={}", quoted_if_needed(host))
            }
            Argument::Host(host) => quoted_if_needed(host),
            Argument::Target(address) => format!("-target={}", shell_quoted(address)),
            Argument::Exclude(address) => format!("-exclude={}", shell_quoted(address)),
            Argument::Replace(address) => format!("-replace={}", shell_quoted(address)),
            Argument::RenewOnly => "-renew-only".to_owned(),
        }
    }

    pub(super) fn value_mut(&mut self) -> Option<&mut String> {
        match self {
            Argument::Word(value)
            | Argument::Address(value)
            | Argument::SavedPlan(value)
            | Argument::Host(value)
            | Argument::Target(value)
            | Argument::Exclude(value)
            | Argument::Replace(value) => Some(value),
            Argument::RenewOnly => None,
        }
    }
}

impl From<&str> for Argument {
    fn from(word: &str) -> Argument {
        Argument::Word(word.to_owned())
    }
}

impl From<String> for Argument {
    fn from(word: String) -> Argument {
        Argument::Word(word)
    }
}

/// Quotes a word that may come from a host. A leading `~/` is left for the shell to expand.
fn quoted_if_needed(word: &str) -> String {
    let path = word.strip_prefix("~/").unwrap_or(word);
    if is_literal(path) { word.to_owned() } else { shell_quoted(word) }
}

/// Returns true if a shell takes a word as it is.
fn is_literal(word: &str) -> bool {
    let is_harmless = |c: char| c.is_ascii_alphanumeric() || "_./:=@%+,-".contains(c);
    !word.is_empty() && word.chars().all(is_harmless)
}
