//! Reads output whose lines each begin with a key, as the shell function `keyed` prints them.

/// Lines of `KEY VALUE`.
pub(super) struct Fields<'t>(pub &'t str);

impl Fields<'_> {
    /// Returns the values of a key that are not empty.
    pub fn all(&self, key: &str) -> Vec<String> {
        let values = self.0.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix(' '));
        values.filter(|value| !value.is_empty()).map(str::to_owned).collect()
    }

    /// Returns the lines of a key as one text.
    pub fn text(&self, key: &str) -> String {
        self.all(key).join("\n")
    }

    pub fn last(&self, key: &str) -> Option<String> {
        self.all(key).pop()
    }

    pub fn number(&self, key: &str) -> Option<u32> {
        self.last(key)?.parse().ok()
    }
}
