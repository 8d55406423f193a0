//! Applies the `hcl` and `diff` blocks of a page to `main.hcl`, as a reader does in an editor.

use std::fs;
use std::path::Path;

use hcl::edit::Decorate as _;
use hcl::edit::structure::{Block, Body, Structure};

/// Sets the fragment's attributes in a module block. A block of the fragment replaces the one with
/// the same type and labels, or else is appended.
pub fn edit(dir: &Path, module: &str, fragment: &str) {
    let path = dir.join("main.hcl");
    let mut body: Body = fs::read_to_string(&path).unwrap().parse().unwrap();
    for structure in fragment.parse::<Body>().unwrap() {
        match structure {
            Structure::Attribute(mut attribute) => {
                let mut modules = body.get_blocks_mut("module");
                let inputs = &mut modules.find(|m| m.has_exact_labels(&[module])).unwrap().body;
                inputs.remove_attribute(attribute.key.as_str());
                attribute.decor_mut().set_prefix("  ");
                inputs.push(attribute);
            }
            Structure::Block(block) => {
                let position = body
                    .iter()
                    .position(|old| old.as_block().is_some_and(|old| is_same(old, &block)));
                if let Some(position) = position {
                    body.remove(position);
                }
                body.push(block);
            }
        }
    }
    fs::write(path, body.to_string()).unwrap();
}

/// Removes inputs from a module block.
pub fn unset(dir: &Path, module: &str, inputs: &[&str]) {
    let path = dir.join("main.hcl");
    let mut body: Body = fs::read_to_string(&path).unwrap().parse().unwrap();
    let block = body.get_blocks_mut("module").find(|block| block.has_exact_labels(&[module]));
    let block = block.unwrap();
    for input in inputs {
        block.body.remove_attribute(input);
    }
    fs::write(path, body.to_string()).unwrap();
}

fn is_same(one: &Block, other: &Block) -> bool {
    let labels: Vec<&str> = other.labels.iter().map(|label| label.as_str()).collect();
    one.has_ident(other.ident.as_str()) && one.is_labeled() && one.has_exact_labels(&labels)
}

/// Applies one hunk of a unified diff, which must match exactly once, ignoring whitespace.
pub fn patch(dir: &Path, hunk: &str) {
    let path = dir.join("main.hcl");
    let side = |other: char| {
        let lines = hunk.lines().filter(move |line| !line.starts_with(other));
        lines.map(|line| line.get(1..).unwrap_or_default()).collect::<Vec<&str>>()
    };
    let (text, old) = (fs::read_to_string(&path).unwrap(), side('+'));
    let mut lines: Vec<&str> = text.lines().collect();
    let is_equal = |(a, b): (&&str, &&str)| a.split_whitespace().eq(b.split_whitespace());
    let starts = lines.windows(old.len()).enumerate();
    let starts = starts.filter(|(_, window)| window.iter().zip(&old).all(is_equal));
    let [start] = starts.map(|(start, _)| start).collect::<Vec<_>>()[..] else {
        panic!("the diff does not match exactly once:\n{hunk}\n{text}")
    };
    lines.splice(start..start + old.len(), side('-'));
    fs::write(path, lines.join("\n") + "\n").unwrap();
}
