//! Traces why an object changes: drift, a variable, a line of the configuration, or another
//! changing object.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use rustc_hash::FxHashMap as HashMap;
use serde::{Deserialize, Serialize};

use super::{Action, Drift, Plan, PlannedObject};
use crate::addr::{BlockAddr, ConfigAddr, InstanceAddr, Mode, ModulePath};
use crate::config::{Config, Repetition};
use crate::eval::changed_subexpressions;
use crate::evaluation::caller;
use crate::source::Span;
use crate::syntax::{Expr, Reference, references};
use crate::value::{Text, Type, Value};

/// A cause of an object's change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// The object has drifted from the state and is being reverted.
    Drift,
    /// A variable of the root module.
    Variable(Text),
    /// A source location: `main.hcl:12`, or `main.hcl:12-15` for a multi-line expression.
    Line(String),
    /// The expression refers to objects of this block, which change too.
    Object(ConfigAddr),
}

/// The attributes that change, by the cause of the change.
pub type Causes = Vec<(Cause, BTreeSet<Text>)>;

/// Returns the causes for all objects that are changed or replaced.
///
/// `configured` holds the configured values of the changing objects.
pub fn of(
    config: &Config,
    plan: &Plan,
    configured: &HashMap<InstanceAddr, Value>,
) -> BTreeMap<InstanceAddr, Causes> {
    let has_before =
        |object: &PlannedObject| matches!(object.change.action(), Action::Update | Action::Replace);
    if !plan.objects.iter().any(has_before) {
        return BTreeMap::new();
    }
    let is_changing = |object: &&PlannedObject| object.change.action() != Action::NoOp;
    let changing =
        plan.objects.iter().filter(is_changing).map(|object| object.addr.config()).collect();
    let mut tracer = Tracer { config, changing, traced: HashMap::default() };
    let objects = plan.objects.iter().filter_map(|object| {
        let causes = tracer.causes(object, configured.get(&object.addr));
        (!causes.is_empty()).then(|| (object.addr.clone(), causes))
    });
    objects.collect()
}

/// Stands in for the previous value of a newly added attribute.
static NOTHING: Value = Value::Null(Type::Any);

struct Tracer<'a> {
    config: &'a Config,
    changing: BTreeSet<ConfigAddr>,
    traced: HashMap<(ModulePath, Span), Rc<BTreeSet<Cause>>>,
}

impl Tracer<'_> {
    /// Returns the causes of an object's changed attributes. New and deleted objects have none.
    fn causes(&mut self, object: &PlannedObject, configured: Option<&Value>) -> Causes {
        let Some(before) = object.change.before() else { return Causes::new() };
        let Some(after) = object.change.after() else { return Causes::new() };
        let addr = object.addr.config();
        let module = self.config.modules.get(&addr.module);
        let block = module.and_then(|module| module.blocks.get(&addr.block));
        let Some(block) = block else {
            return Causes::new();
        };
        // An omitted attribute is derived from the others, so it is a cause only if no configured
        // attribute changed. In that case it was just removed from the configuration.
        let is_omitted =
            |name: &Text| configured.and_then(|given| given.attr(name)).is_some_and(Value::is_null);
        let mut causes: BTreeMap<Cause, BTreeSet<Text>> = BTreeMap::new();
        let mut differing = differing(before, after);
        if differing.iter().any(|(name, _)| block.attrs.contains_key(*name) && !is_omitted(name)) {
            differing.retain(|(name, _)| !is_omitted(name));
        }
        for (name, value) in differing {
            if reverts_drift(object.drift.as_ref(), after, name) {
                causes.entry(Cause::Drift).or_default().insert(name.clone());
            } else if let Some((_, expr)) = block.attrs.get(name) {
                let before = before.attr(name).unwrap_or(&NOTHING);
                for part in changed_subexpressions(expr, before, value) {
                    for cause in self.trace(&part, &addr.module, &addr.block).iter().cloned() {
                        causes.entry(cause).or_default().insert(name.clone());
                    }
                }
            }
        }
        causes.into_iter().collect()
    }

    /// Finds the causes behind the value of an expression in a block.
    fn trace(
        &mut self,
        expr: &Expr,
        module: &ModulePath,
        within: &BlockAddr,
    ) -> Rc<BTreeSet<Cause>> {
        let place = (module.clone(), expr.span());
        if let Some(traced) = self.traced.get(&place) {
            return traced.clone();
        }
        // Stops the recursion for a self-referencing expression, which is reported elsewhere.
        self.traced.insert(place.clone(), Rc::default());
        let mut found = BTreeSet::new();
        for reference in references(expr) {
            found.extend(self.follow(&reference, module, within));
        }
        // An edit of the expression itself is as likely as one of the lines that it refers to.
        let has_only_lines = found.iter().all(|cause| matches!(cause, Cause::Line(_)));
        let may_be_edited = found.is_empty() || (has_only_lines && !expr.is_reference());
        // The user cannot edit the lines of a built-in module.
        if may_be_edited && caller(self.config, module).is_none() {
            found.insert(Cause::Line(self.config.sources.lines(expr.span())));
        }
        let found = Rc::new(found);
        self.traced.insert(place, found.clone());
        found
    }

    /// Finds the causes behind one reference, by tracing the expression that defines it.
    fn follow(
        &mut self,
        reference: &Reference,
        module: &ModulePath,
        within: &BlockAddr,
    ) -> BTreeSet<Cause> {
        let config = self.config;
        let traced = match (&*reference.root, reference.path.first()) {
            ("var", Some(name)) if module.0.is_empty() => {
                return BTreeSet::from([Cause::Variable(name.clone())]);
            }
            ("var" | "local" | "module", _) => config.definition(reference, module),
            // `each.key` and `count.index` identify the object, so they never change.
            ("each", Some(name)) if &**name == "value" => {
                let block = config.modules.get(module).and_then(|module| module.blocks.get(within));
                block.and_then(|block| match &block.repetition {
                    Repetition::Single | Repetition::Count(_) => None,
                    Repetition::ForEach(expr) => Some((expr, module.clone())),
                })
            }
            ("each" | "count", _) => None,
            _ => return self.object(reference, module),
        };
        let Some((expr, defining_module)) = traced else { return BTreeSet::new() };
        // An expression outside of the block has no `each` or `count`.
        let outside = BlockAddr { mode: Mode::Managed, kind: "".into(), name: "".into() };
        let within = if defining_module == *module { within } else { &outside };
        (*self.trace(expr, &defining_module, within)).clone()
    }

    fn object(&self, reference: &Reference, module: &ModulePath) -> BTreeSet<Cause> {
        let (mode, kind, name) = match &*reference.root {
            "data" => (Mode::Data, reference.path.first(), reference.path.get(1)),
            _ => (Mode::Managed, Some(&reference.root), reference.path.first()),
        };
        let Some(kind) = kind else { return BTreeSet::new() };
        let Some(name) = name else { return BTreeSet::new() };
        let block = BlockAddr { mode, kind: kind.clone(), name: name.clone() };
        let addr = ConfigAddr { module: module.clone(), block };
        self.changing.contains(&addr).then_some(Cause::Object(addr)).into_iter().collect()
    }
}

fn differing<'v>(before: &Value, after: &'v Value) -> Vec<(&'v Text, &'v Value)> {
    let names = after.entries().into_iter().flatten();
    names.filter(|(name, value)| before.attr(name) != Some(value)).collect()
}

/// Returns true if the change reverts a drifted attribute to its stored value.
fn reverts_drift(drift: Option<&Drift>, after: &Value, name: &str) -> bool {
    match drift {
        Some(Drift::Changed { stored, seen }) => {
            stored.attr(name) != seen.attr(name) && stored.attr(name) == after.attr(name)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{MemoryFiles, load};
    use crate::diag::Diagnostics;
    use crate::plan::Change;
    use crate::provider::Planned;
    use crate::source::Sources;

    const ROOT: &str = r#"
variable "size" { default = 1 }
locals { both = [var.size, "x"] }
resource "terraform_data" "base" { input = "b" }
module "m" {
  source = "./m"
  given  = local.both
  plain  = "text"
}
locals { defaults = { a = 1 } }
locals { merged = merge(local.defaults, { b = 2 }) }
resource "terraform_data" "merged" { input = local.merged }
"#;
    const CHILD: &str = r#"
variable "given" {}
variable "plain" {}
variable "items" { default = ["a"] }
resource "terraform_data" "a" {
  for_each         = toset(var.items)
  input            = var.given
  triggers_replace = [terraform_data.b.id, var.plain]
}
resource "terraform_data" "b" { input = "b" }
"#;

    fn config() -> Config {
        let files = [("main.hcl", ROOT), ("m/main.hcl", CHILD)];
        let files: MemoryFiles =
            files.map(|(name, text)| (name, text.as_bytes().to_vec())).into_iter().collect();
        let mut sources = Sources::default();
        let mut diagnostics = Diagnostics::default();
        load(".", &files, &BTreeMap::new(), &mut sources, &mut diagnostics).unwrap()
    }

    fn updated(addr: &str, attrs: &[&str], drift: Option<Drift>) -> PlannedObject {
        let value = |text: &str| Value::object(attrs.iter().map(|name| (*name, text.into())));
        let planned = Planned::new(value("new"), Vec::new());
        let change = Change::Update { before: value("old"), planned };
        PlannedObject { drift, ..PlannedObject::new(addr.parse().unwrap(), change) }
    }

    fn shown(object: PlannedObject, others: Vec<PlannedObject>) -> Vec<String> {
        shown_of(object, others, Value::NULL)
    }

    fn shown_of(
        object: PlannedObject,
        others: Vec<PlannedObject>,
        configured: Value,
    ) -> Vec<String> {
        let addr = object.addr.clone();
        let objects = std::iter::once(object).chain(others).collect();
        let plan = Plan { objects, ..Plan::default() };
        let configured = [(addr.clone(), configured)].into_iter().collect();
        let causes = of(&config(), &plan, &configured).remove(&addr).unwrap_or_default();
        causes.into_iter().map(|(cause, attrs)| format!("{cause:?} {attrs:?}")).collect()
    }

    #[test]
    fn traces_a_value_to_its_variable_or_line() {
        let a = updated("module.m.terraform_data.a[\"a\"]", &["input"], None);
        assert_eq!(shown(a, vec![]), ["Variable(\"size\") {\"input\"}"]);
        let a = updated("module.m.terraform_data.a[\"a\"]", &["triggers_replace"], None);
        let line = |place| format!(r#"Line("{place}") {{"triggers_replace"}}"#);
        assert_eq!(shown(a, vec![]), ["m/main.hcl:8", "main.hcl:8"].map(line));
        let base = updated("terraform_data.base", &["input"], None);
        assert_eq!(shown(base, vec![]), ["Line(\"main.hcl:4\") {\"input\"}"]);
    }

    #[test]
    fn expression_that_builds_on_a_local_is_a_cause_beside_it() {
        let merged = updated("terraform_data.merged", &["input"], None);
        let lines = [10, 11].map(|line| format!(r#"Line("main.hcl:{line}") {{"input"}}"#));
        assert_eq!(shown(merged, vec![]), lines);
    }

    #[test]
    fn omitted_attribute_is_a_cause_only_if_there_is_no_other() {
        let omitted = |name| Value::object([(name, Value::NULL)]);
        let a = |attrs| updated("module.m.terraform_data.a[\"a\"]", attrs, None);
        let both = &["input", "triggers_replace"];
        assert_eq!(
            shown_of(a(both), vec![], omitted("triggers_replace")),
            ["Variable(\"size\") {\"input\"}"]
        );
        assert_eq!(
            shown_of(a(&["input"]), vec![], omitted("input")),
            ["Variable(\"size\") {\"input\"}"]
        );
    }

    #[test]
    fn changing_dependency_is_a_cause() {
        let a = updated("module.m.terraform_data.a[\"a\"]", &["triggers_replace"], None);
        let b = updated("module.m.terraform_data.b", &["id"], None);
        let shown = shown(a, vec![b]);
        assert!(shown[1].starts_with("Object("), "{shown:?}");
    }

    #[test]
    fn reverted_drift_is_a_cause() {
        let value = |text: &str| Value::object([("input", text.into())]);
        let drift = Drift::Changed { stored: value("new"), seen: value("old") };
        let base = updated("terraform_data.base", &["input"], Some(drift));
        assert_eq!(shown(base, vec![]), ["Drift {\"input\"}"]);
    }
}
