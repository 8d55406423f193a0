//! Tests that values, keys and references behave as in Terraform.

use quorate_engine::diag::Diagnostics;
use quorate_engine::evaluation::validate::validate;

use crate::bench::{Bench, text};

fn data(name: &str, more: &str) -> String {
    format!("resource \"terraform_data\" \"{name}\" {{\n{more}\n}}\n")
}

fn output(value: &str) -> String {
    format!("output \"o\" {{\nvalue = {value}\n}}\n")
}

fn validated(hcl: &str) -> String {
    let mut diagnostics = Diagnostics::default();
    match Bench::inputs(hcl) {
        Ok(inputs) => drop(validate(&inputs, &mut diagnostics)),
        Err(refused) => return refused,
    }
    text(&diagnostics)
}

#[tokio::test]
async fn types_check_values_as_they_convert_them() {
    let file = |content: &str| {
        format!(
            "resource \"toy_file\" \"a\" {{\nhost = {{ name = \"h1\", port = 1 }}\npath = \"/a\"\n\
             content = {content}\n}}\n"
        )
    };
    for content in ["\"493\"", "493", "493.0", "var.n"] {
        let hcl = file(content) + "variable \"n\" {\ndefault = 493\n}\n";
        let shown = Bench::new().plan(&hcl).await;
        assert_eq!(shown, "Invalid value: 493 is refused, on port 1.", "{content}");
    }
    let bench = Bench::new();
    bench.apply(&file("1")).await;
    assert_eq!(bench.plan(&file("\"1\"")).await, "", "a number is the text of its digits");
}

#[tokio::test]
async fn equivalent_values_cause_no_diff() {
    let file = |tags: &str| {
        format!(
            "resource \"toy_file\" \"a\" {{\nhost = {{ name = \"h1\" }}\npath = \"/a\"\n\
             content = \"x\"\ntags = {tags}\n}}\n"
        )
    };
    let bench = Bench::new();
    bench.apply(&file("[\"a\", \"b\", 1]")).await;
    for same in ["[\"b\", \"1\", \"a\"]", "[\"a\", \"b\", \"a\", 1]", "toset([\"b\", \"a\", 1])"] {
        assert_eq!(bench.plan(&file(same)).await, "", "{same}");
    }
    assert_eq!(bench.plan(&file("[\"a\", \"b\"]")).await, "Update toy_file.a");
}

#[tokio::test]
async fn indexes_convert_to_the_keys_of_instances() {
    let modules = "\n=== m/main.hcl\noutput \"v\" {\nvalue = \"x\"\n}\n";
    let blocks = data("each", "for_each = toset([\"0\", \"true\"])\ninput = each.key")
        + &data("count", "count = 2\ninput = count.index")
        + "module \"each\" {\nsource = \"./m\"\nfor_each = toset([\"0\"])\n}\n"
        + "module \"count\" {\nsource = \"./m\"\ncount = 1\n}\n";
    for (value, shown) in [
        ("terraform_data.each[0].input", "\"0\""),
        ("terraform_data.each[true].input", "\"true\""),
        ("terraform_data.count[\"1\"].input", "1"),
        ("module.each[0].v", "\"x\""),
        ("module.count[\"0\"].v", "\"x\""),
    ] {
        let hcl = format!("{blocks}{}{modules}", output(value));
        assert_eq!(validated(&hcl), "", "{value}");
        let shown = format!("output o = Some({shown})");
        assert!(Bench::new().plan(&hcl).await.ends_with(&shown), "{value}");
    }
    let hcl = format!("{blocks}{}{modules}", output("terraform_data.count[\"x\"].input"));
    assert!(Bench::new().plan(&hcl).await.starts_with("Invalid index"));
}

/// The referenced block sorts last by name, so only a resolved reference can order it first.
#[tokio::test]
async fn references_accept_the_resource_prefix() {
    let hcl = |n: u8| {
        let more =
            "input = resource.terraform_data.z.output\ndepends_on = [resource.terraform_data.y]";
        let trigger = "triggers_replace = resource.terraform_data.z.output";
        data("a", more) + &data("b", trigger) + &data("y", "") + &data("z", &format!("input = {n}"))
    };
    assert_eq!(validated(&hcl(1)), "");
    let bench = Bench::new();
    bench.apply(&hcl(1)).await;
    let shown = bench.apply(&hcl(2)).await;
    assert!(shown.contains("Replace terraform_data.b"), "{shown}");
    assert!(shown.contains("Update terraform_data.a"), "{shown}");
}

#[tokio::test]
async fn empty_error_message_is_reported() {
    let hcl = "variable \"v\" {\ndefault = 1\nvalidation {\ncondition = var.v > 1\n\
               error_message = \" \"\n}\n}\n";
    let shown = Bench::new().plan(hcl).await;
    assert!(shown.ends_with("The condition failed, and its error_message is empty."), "{shown}");
}

#[test]
fn validate_skips_blocks_without_instances() {
    let module = "\n=== m/main.hcl\nvariable \"v\" {\n}\noutput \"o\" {\nvalue = var.v.region\n}\n";
    for (repetition, is_valid) in [
        ("count = local.s3 == null ? 0 : 1", true),
        ("for_each = {}", true),
        ("count = 1", false),
        ("count = length(terraform_data.n.id)", false),
    ] {
        let resource = data("a", &format!("{repetition}\ninput = local.s3.region"));
        let call = format!("module \"m\" {{\nsource = \"./m\"\n{repetition}\nv = null\n}}\n");
        for block in [resource, call] {
            let unknown = data("n", "");
            let shown = validated(&format!("locals {{\ns3 = null\n}}\n{unknown}{block}{module}"));
            assert_eq!(shown.is_empty(), is_valid, "{block}: {shown}");
        }
    }
}
