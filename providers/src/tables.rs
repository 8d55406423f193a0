//! What the decision tables of members and of nodes are written with.

/// Declares an enum whose variants appear in a documented table as their first doc comment line.
macro_rules! in_words {
    ($(#[$attribute:meta])+ $visibility:vis enum $name:ident {
        $(#[doc = $words:literal] $(#[doc = $more:literal])* $case:ident,)+
    }) => {
        $(#[$attribute])+
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        $visibility enum $name { $(#[doc = $words] $(#[doc = $more])* $case,)+ }

        #[cfg(test)]
        impl $name {
            pub(crate) const ALL: &[$name] = &[$($name::$case),+];

            pub(crate) fn words(self) -> &'static str {
                match self { $($name::$case => $words.trim_ascii()),+ }
            }
        }
    };
}
pub(crate) use in_words;

/// Returns true if a fact matches a column of a row. An empty column matches any value.
pub(crate) fn fits<T: PartialEq>(column: &[T], fact: &T) -> bool {
    column.is_empty() || column.contains(fact)
}

/// Returns a column of a row as the documentation has it.
#[cfg(test)]
pub(crate) fn cell(words: Vec<&str>) -> String {
    if words.is_empty() { "any".to_owned() } else { words.join(", or ") }
}
