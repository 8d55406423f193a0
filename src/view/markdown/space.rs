//! Tracks how much of a comment's size limit is left, and what did not fit.

use super::syntax::{escape, length};
use crate::wording::text::some_of;

/// The number of characters reserved for the truncation note.
const NOTE: usize = 1_000;

/// The space for the parts of a comment that may be left out.
pub struct Space {
    left: usize,
    omitted: Vec<String>,
}

impl Space {
    /// Creates a space of this many characters, including the truncation note.
    pub fn new(characters: usize) -> Space {
        Space { left: characters.saturating_sub(NOTE), omitted: Vec::new() }
    }

    /// Returns the number of characters that are still available.
    pub fn left(&self) -> usize {
        self.left
    }

    /// Uses up the space for `text`, and returns true, if it fits.
    pub fn reserve(&mut self, text: &str) -> bool {
        let Some(left) = self.left.checked_sub(length(text)) else { return false };
        self.left = left;
        true
    }

    /// Returns `text` if it fits. Otherwise returns nothing, and notes that `name` is missing.
    pub fn take(&mut self, name: &str, text: String) -> String {
        if self.reserve(&text) {
            return text;
        }
        self.omit(name.to_owned());
        String::new()
    }

    /// Notes that a part is missing or incomplete.
    pub fn omit(&mut self, name: String) {
        self.omitted.push(name);
    }

    /// Calls `render` with one of `shares` equal parts of the space. The rest stays available.
    pub fn with_share(
        &mut self,
        shares: usize,
        render: impl FnOnce(&mut Space) -> String,
    ) -> String {
        let withheld = self.left - self.left / shares.max(1);
        self.left -= withheld;
        let text = render(self);
        self.left += withheld;
        text
    }

    /// Names the parts that did not fit, if there are any.
    pub fn truncation_note(&self) -> String {
        if self.omitted.is_empty() {
            return String::new();
        }
        let names: String = escape(&some_of(&self.omitted)).chars().take(NOTE / 2).collect();
        format!(
            "\n**This comment was truncated** to fit the size limit. Access, downtime and data \
             loss are complete. Not shown in full: {names}. Run `quorate show` on the saved plan \
             to see everything.\n",
        )
    }
}
