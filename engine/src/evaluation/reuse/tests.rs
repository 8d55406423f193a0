//! Evaluates a configuration twice, with another result of `terraform_data.read` the second time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::config::{MemoryFiles, load};
use crate::config_graph::{ConfigGraph, build};
use crate::context::{FileError, Files};
use crate::diag::{Diagnostics, Reported};
use crate::evaluation::{
    Configured, EvalMode, Evaluator, Inputs, InstanceAt, InstanceHandler, NodeRef, Tables,
};
use crate::provider::{Registry, terraform_data};
use crate::source::Sources;
use crate::value::Value;

const READ: &str = r#"resource "terraform_data" "read" {}"#;

const CHILD: &str = r#"
    variable "name" {}
    resource "terraform_data" "inner" { input = var.name }
    output "name" { value = terraform_data.inner.input }
"#;

/// Each file contains its own path. The reads show which expressions were evaluated.
#[derive(Debug, Default)]
struct RecordedReads(Mutex<Vec<String>>);

impl Files for RecordedReads {
    fn read(&self, path: &str) -> Result<Arc<[u8]>, FileError> {
        self.0.lock().unwrap().push(path.to_owned());
        Ok(path.as_bytes().into())
    }
}

/// Gives `terraform_data.read` an `output`, and lists the `input` of every other instance.
struct Stage {
    output: &'static str,
    inputs: Vec<String>,
}

impl InstanceHandler for Stage {
    fn decide(
        &mut self,
        at: &InstanceAt<'_>,
        configured: &Configured,
        _: &mut Diagnostics,
    ) -> Result<(Value, bool), Reported> {
        if &*at.addr.block.name == "read" {
            return Ok((Value::object([("output", self.output.into())]), false));
        }
        self.inputs.push(format!("{} = {:?}", at.addr, configured.typed.attr("input").unwrap()));
        Ok((configured.typed.clone(), false))
    }
}

#[derive(Debug, PartialEq)]
struct Results {
    inputs: Vec<String>,
    errors: Vec<&'static str>,
    /// What each value and instance refers to, which determines the order of an apply.
    references: Vec<Vec<NodeRef>>,
}

struct Configuration {
    inputs: Inputs,
    graph: ConfigGraph,
    reads: Arc<RecordedReads>,
}

impl Configuration {
    fn new(hcl: &str) -> Configuration {
        let files = [("main.hcl", format!("{READ}\n{hcl}")), ("child/main.hcl", CHILD.to_owned())];
        let files: MemoryFiles =
            files.into_iter().map(|(path, text)| (path, text.into_bytes())).collect();
        let diagnostics = &mut Diagnostics::default();
        let config = load(".", &files, &BTreeMap::new(), &mut Sources::default(), diagnostics);
        let config = Arc::new(config.unwrap_or_else(|_| panic!("{diagnostics:?}")));
        let graph = build(&config, diagnostics).unwrap();
        let mut registry = Registry::default();
        terraform_data::register(&mut registry);
        let reads = Arc::new(RecordedReads::default());
        let variables = BTreeMap::new();
        let inputs = Inputs { config, variables, registry, files: reads.clone(), now: 0 };
        Configuration { inputs, graph, reads }
    }

    fn evaluate(
        &self,
        mode: EvalMode,
        output: &'static str,
        earlier: Option<&Tables>,
    ) -> (Results, Tables) {
        let mut evaluator = Evaluator::new(&self.inputs, &self.graph, mode).reusing(earlier);
        let mut stage = Stage { output, inputs: Vec::new() };
        let mut diagnostics = Diagnostics::default();
        evaluator.run(&mut stage, &mut diagnostics);
        let tables = evaluator.tables;
        let mut references = Vec::new();
        for node in 0..self.graph.nodes.len() {
            references.push(tables.deps(NodeRef::Value(node, 0)).to_vec());
            for place in tables.instance_refs(node, 0) {
                references.push(tables.deps(NodeRef::Instance(place)).to_vec());
            }
        }
        stage.inputs.sort();
        let errors = diagnostics.iter().map(|diagnostic| diagnostic.summary).collect();
        (Results { inputs: stage.inputs, errors, references }, tables)
    }

    /// Evaluates with the output "a" as a wave does, and then with "b" as the planner does. Asserts
    /// that the first evaluation has no effect on the results of the second. Returns those results,
    /// and the files that the second has read.
    fn evaluate_twice(&self) -> (Results, Vec<String>) {
        let (expected, _) = self.evaluate(EvalMode::Strict, "b", None);
        let (_, earlier) = self.evaluate(EvalMode::Lenient, "a", None);
        self.reads.0.lock().unwrap().clear();
        let (results, _) = self.evaluate(EvalMode::Strict, "b", Some(&earlier));
        assert_eq!(results, expected);
        let mut reads = self.reads.0.lock().unwrap().clone();
        reads.sort();
        (results, reads)
    }
}

#[test]
fn only_expressions_with_a_changed_operand_are_evaluated_again() {
    let configuration = Configuration::new(
        r#"
        locals {
          constant = file("constant")
          changed  = [file("changed"), terraform_data.read.output]
          same     = length(local.changed)
          beyond   = [file("beyond"), local.same]
        }
        resource "terraform_data" "kept" { input = [file("kept"), local.constant, local.beyond] }
        resource "terraform_data" "dependent" { input = [file("dependent"), local.changed] }
        "#,
    );
    let (results, reads) = configuration.evaluate_twice();
    assert_eq!(reads, ["changed", "dependent"]);
    assert_eq!(results.inputs[0], r#"terraform_data.dependent = ["dependent", ["changed", "b"]]"#);
}

#[test]
fn failed_lookup_is_repeated_when_the_instance_appears() {
    let configuration = Configuration::new(
        r#"
        resource "terraform_data" "keyed" {
          for_each = toset([terraform_data.read.output])
          input    = "found"
        }
        resource "terraform_data" "user" { input = try(terraform_data.keyed["b"].input, "missing") }
        "#,
    );
    let (results, _) = configuration.evaluate_twice();
    assert_eq!(results.inputs[1], r#"terraform_data.user = "found""#);
}

#[test]
fn changed_argument_passes_through_a_module() {
    let configuration = Configuration::new(
        r#"
        module "child" {
          source = "./child"
          name   = terraform_data.read.output
        }
        resource "terraform_data" "user" { input = module.child.name }
        "#,
    );
    let (results, _) = configuration.evaluate_twice();
    assert_eq!(results.inputs[1], r#"terraform_data.user = "b""#);
}

#[test]
fn module_instance_does_not_get_the_results_of_another_key() {
    let configuration = Configuration::new(
        r#"
        module "child" {
          source   = "./child"
          for_each = toset([terraform_data.read.output])
          name     = each.key
        }
        "#,
    );
    let (results, _) = configuration.evaluate_twice();
    assert_eq!(results.inputs, [r#"module.child["b"].terraform_data.inner = "b""#]);
}

#[test]
fn errors_that_a_lenient_evaluation_has_dropped_are_reported() {
    let configuration = Configuration::new(
        r#"
        locals { invalid = tonumber("one") }
        resource "terraform_data" "invalid" { input = tonumber("two") }
        "#,
    );
    let (results, _) = configuration.evaluate_twice();
    assert_eq!(results.errors.len(), 2);
}
