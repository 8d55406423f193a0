//! The parts of GitHub's and GitLab's Markdown that a comment uses.

use crate::wording::text::clean;

/// Returns the size of a text as a Git host counts it.
pub fn length(text: &str) -> usize {
    text.chars().count()
}

/// Returns a table of escaped cells, or nothing if it has no rows.
pub fn table(columns: &[&str], rows: &[Vec<String>]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut text = format!("\n| {} |\n|{}\n", columns.join(" | "), "---|".repeat(columns.len()));
    for cells in rows {
        text += &format!("| {} |\n", cells.join(" | "));
    }
    text
}

/// Returns a table cell that has these lines.
pub fn cell(lines: &[impl AsRef<str>]) -> String {
    let escaped: Vec<String> = lines.iter().map(|line| escape(line.as_ref())).collect();
    escaped.join("<br>")
}

/// Returns a collapsed section. The blocks of its body each begin with an empty line.
pub fn collapsed(title: &str, body: &str) -> String {
    // The title is inside an HTML block, where a backslash would be shown.
    format!("\n<details><summary>{}</summary>\n{body}\n</details>\n", escape_html(title))
}

/// Returns a diff block, whose fence is longer than any run of backticks in the lines.
pub fn diff_block(lines: &str) -> String {
    let runs = lines.split(|c| c != '`').map(str::len);
    let fence = "`".repeat(3.max(runs.max().unwrap_or(0) + 1));
    format!("\n{fence}diff\n{}{fence}\n", lines.trim_start_matches('\n'))
}

/// Escapes Markdown, math, HTML and @-mentions, and joins the text into one line.
pub fn escape(text: &str) -> String {
    let mut out = String::new();
    for c in one_line(text).chars() {
        if "\\`*_[]#|~$".contains(c) {
            out.push('\\');
        }
        out.push(c);
    }
    escape_html(&out)
}

/// Like [`escape`], but lets a browser wrap long words, with a zero-width space. One such word, as
/// an age recipient is, would otherwise push the last column of a table out of view.
pub fn escape_wrappable(text: &str) -> String {
    const LONGEST_WORD: usize = 32;
    let words = text.split(' ').map(|word| {
        let characters: Vec<char> = word.chars().collect();
        let parts = characters.chunks(LONGEST_WORD).map(|part| escape(&String::from_iter(part)));
        parts.collect::<Vec<_>>().join("\u{200b}")
    });
    words.collect::<Vec<_>>().join(" ")
}

fn escape_html(text: &str) -> String {
    let text = one_line(text).replace('&', "&amp;");
    without_mentions(&text.replace('<', "&lt;").replace('>', "&gt;"))
}

/// Puts a zero-width space after each `@` that starts a word. GitHub finds mentions after it has
/// decoded entities, so `&#64;` alone still notifies. (github/cmark-gfm, issue 181)
///
/// `root@host` is no mention, and stays as it is, so that it can be copied.
fn without_mentions(text: &str) -> String {
    let mut out = String::new();
    let mut is_in_word = false;
    for c in text.chars() {
        match c {
            '@' if is_in_word => out.push_str("&#64;"),
            '@' => out.push_str("&#64;&#8203;"),
            _ => out.push(c),
        }
        is_in_word = c.is_ascii_alphanumeric();
    }
    out
}

fn one_line(text: &str) -> String {
    clean(&text.replace(['\n', '\r'], " ")).into_owned()
}
