//! Extracts the fenced code blocks of a Markdown page.

use std::fs;
use std::path::Path;

/// What a reader does with a code block.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// `sh`: runs commands, on the operator's machine or as root on the host with this address.
    Run { host: Option<String>, status: i32 },
    /// `hcl`: sets inputs of this module in `main.hcl`, and adds or replaces top-level blocks.
    Edit { module: String },
    /// `diff`: patches `main.hcl`.
    Patch,
    /// Any language with `file=`: writes this file.
    Write { file: String },
}

/// A code block that asks the reader to do something.
#[derive(Clone, Debug)]
pub struct Block {
    /// The link to the block's section, such as `etcd.md#upgrade-etcd`.
    pub section: String,
    /// The link to the enclosing second-level section.
    pub chapter: String,
    /// The page and line, for messages.
    pub place: String,
    /// What the block asks for.
    pub action: Action,
    /// False for `no_run`: the block is checked, but no procedure executes it.
    pub is_run: bool,
    /// The content, without the indentation of the fence.
    pub text: String,
}

/// Returns the blocks of a page, whose path is relative to `docs`.
pub fn blocks(page: &str) -> Vec<Block> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs").join(page);
    parse(page, &fs::read_to_string(path).unwrap_or_else(|error| panic!("{page}: {error}")))
}

fn parse(page: &str, markdown: &str) -> Vec<Block> {
    let (mut section, mut chapter, mut blocks) = (page.to_owned(), page.to_owned(), Vec::new());
    let mut lines = markdown.lines().zip(1..);
    while let Some((line, number)) = lines.next() {
        if let Some((indent, info)) = line.split_once("```") {
            let content = lines.by_ref().take_while(|(line, _)| line.trim() != "```");
            let text = content.map(|(line, _)| line.strip_prefix(indent).unwrap_or(line));
            let text = text.map(|line| format!("{line}\n")).collect();
            let place = format!("docs/{page}:{number}");
            let (section, chapter, is_run) =
                (section.clone(), chapter.clone(), !info.contains(" no_run"));
            if let Some(action) = action(info, &place) {
                blocks.push(Block { section, chapter, place, action, is_run, text });
            }
        } else if line.starts_with('#') {
            section = format!("{page}#{}", anchor(line.trim_start_matches('#')));
            if !line.starts_with("###") {
                chapter = section.clone();
            }
        }
    }
    blocks
}

/// Reads the text after the opening fence. Returns `None` for output and other illustrations.
fn action(info: &str, place: &str) -> Option<Action> {
    let words: Vec<&str> = info.split_whitespace().collect();
    for word in words.iter().skip(1) {
        let name = word.split_inclusive('=').next().unwrap();
        let known =
            ["file=", "host=", "module=", "status=", "output=", "golden=", "no_run", "ignore"];
        assert!(known.contains(&name), "{place}: unknown attribute {word}");
    }
    let value = |name| words.iter().find_map(|word| word.strip_prefix(name)).map(str::to_owned);
    match (*words.first()?, value("file=")) {
        _ if words.contains(&"ignore") => None,
        (_, Some(file)) => Some(Action::Write { file }),
        ("sh" | "bash" | "shell" | "console", _) => {
            let status = value("status=").map_or(0, |status| status.parse().unwrap());
            Some(Action::Run { host: value("host="), status })
        }
        ("hcl", _) => Some(Action::Edit { module: value("module=").unwrap_or("etcd".to_owned()) }),
        ("diff", _) => Some(Action::Patch),
        _ => None,
    }
}

/// Returns the anchor that GitHub generates for a heading.
fn anchor(heading: &str) -> String {
    let is_kept = |c: &char| c.is_alphanumeric() || " -_".contains(*c);
    heading.trim().to_lowercase().chars().filter(is_kept).collect::<String>().replace(' ', "-")
}

#[test]
fn blocks_have_their_section_action_and_text() {
    let markdown = "## Do it\n### 1. First (step)\n1. Run:\n   ```sh host=h status=3\n   # comment\n   \
                    ```\n```text\noutput\n```\n## Next\n```hcl no_run\n  a = 1\n```\n";
    let [run, edit] = &parse("etcd.md", markdown)[..] else { panic!("expected two blocks") };
    assert_eq!([&run.section, &run.chapter], ["etcd.md#1-first-step", "etcd.md#do-it"]);
    assert_eq!([&run.place, &run.text], ["docs/etcd.md:4", "# comment\n"]);
    assert_eq!(run.action, Action::Run { host: Some("h".to_owned()), status: 3 });
    assert_eq!((&*edit.section, run.is_run, edit.is_run), ("etcd.md#next", true, false));
}
