//! Checks that the links in the documentation resolve and that its commands parse.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use regex::Regex;

use crate::args::parse;
use crate::commands::Args;

/// Returns the path and content of each Markdown page.
fn pages() -> Vec<(PathBuf, String)> {
    files(&["md"])
}

/// Returns the path and content of each file in the repository that has one of the extensions.
fn files(extensions: &[&str]) -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let names = "docs engine examples modules operations providers quickstart.d simulator src \
                 state-examples tests";
    let mut directories = vec![root.to_owned()];
    directories.extend(names.split(' ').map(|name| root.join(name)));
    let mut files = Vec::new();
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory).unwrap() {
            let path = entry.unwrap().path();
            let extension = path.extension().and_then(OsStr::to_str).unwrap_or_default();
            if path.is_dir() && directory != root {
                directories.push(path);
            } else if extensions.contains(&extension) {
                let content = String::from_utf8_lossy(&fs::read(&path).unwrap()).into_owned();
                files.push((path, content));
            }
        }
    }
    files
}

/// Returns the anchor that GitHub generates for a heading.
fn anchor(heading: &str) -> String {
    let kept = |c: &char| c.is_alphanumeric() || " -_".contains(*c);
    heading.trim().to_lowercase().chars().filter(kept).collect::<String>().replace(' ', "-")
}

fn has_heading(page: &Path, wanted: &str) -> bool {
    let text = fs::read_to_string(page).unwrap_or_default();
    text.lines().any(|line| line.starts_with('#') && anchor(line.trim_start_matches('#')) == wanted)
}

#[test]
fn links_resolve_to_files_and_headings() {
    let link = Regex::new(r"\]\(([^)#\s]*)(?:#([^)\s]*))?\)").unwrap();
    let mut broken = Vec::new();
    for (page, text) in pages() {
        for found in link.captures_iter(&text).filter(|found| !found[1].contains("://")) {
            let target = match &found[1] {
                "" => page.clone(),
                path => page.parent().unwrap().join(path),
            };
            let is_there = match found.get(2) {
                None => target.exists(),
                Some(wanted) => has_heading(&target, wanted.as_str()),
            };
            if !is_there {
                broken.push(format!("{}: {}", page.display(), &found[0]));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

/// Covers commands in shell blocks and in backticks.
#[test]
fn every_documented_command_parses() {
    let command = Regex::new(r"(?m)(?:^\s*(?:sudo )?|`|&& )quorate ([a-z-][^`|\\#>&\n]*)").unwrap();
    let mut refused = Vec::new();
    for (page, text) in pages() {
        for found in command.captures_iter(&text) {
            let words = found[1].split_whitespace().filter(|word| *word != "...");
            let words =
                words.map(|word| OsString::from(word.replace('\'', "").replace("ADDRESS", "a.b")));
            let typed = std::iter::once(OsString::from("quorate")).chain(words);
            let shown = [ErrorKind::DisplayHelp, ErrorKind::DisplayVersion];
            match parse::<Args>(typed, &|_| None) {
                Err(error) if !shown.contains(&error.kind()) => {
                    refused.push(format!("{}: {}: {error}", page.display(), &found[1]));
                }
                _ => {}
            }
        }
    }
    assert!(refused.is_empty(), "{}", refused.join("\n"));
}

/// Covers messages and comments. A path inside a URL belongs to another project and is skipped.
#[test]
fn pages_mentioned_in_source_files_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mention = Regex::new(r"https?://\S+|(docs/[A-Za-z0-9/_-]+\.md)(?:#([\w-]+))?").unwrap();
    let mut missing = Vec::new();
    for (file, text) in files(&["rs", "hcl"]) {
        for found in mention.captures_iter(&text) {
            let Some(page) = found.get(1).map(|page| root.join(page.as_str())) else { continue };
            let is_there = match found.get(2) {
                None => page.is_file(),
                Some(wanted) => has_heading(&page, wanted.as_str()),
            };
            if !is_there {
                missing.push(format!("{}: {}", file.display(), &found[0]));
            }
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}
