//! Tokens. Each one records its leading whitespace, so that the source can be reconstructed.

/// The token kinds that the parser and the formatter distinguish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Ident,
    Number,
    /// The end of a line outside of comments.
    Newline,
    /// A comment. Line comments include their line break.
    Comment,
    OpenBrace,
    CloseBrace,
    OpenBracket,
    CloseBracket,
    OpenParen,
    CloseParen,
    OpenQuote,
    CloseQuote,
    /// Text between quotes.
    Quoted,
    /// `<<EOT` with its line break.
    OpenHeredoc,
    /// The marker that ends a heredoc, with its leading whitespace.
    CloseHeredoc,
    /// Text in a heredoc.
    HeredocText,
    /// `${`
    OpenInterpolation,
    /// `%{`
    OpenDirective,
    /// The `}` of `${` and `%{`.
    CloseTemplate,
    Equal,
    Dot,
    Comma,
    Ellipsis,
    DoubleColon,
    Bang,
    Minus,
    Colon,
    Question,
    /// An operator other than `-` and `!`, after which a `-` is a sign.
    Operator,
    /// `=>`, and any other separator between expressions.
    Other,
}

impl Kind {
    /// Returns 1 for an opening bracket, -1 for a closing one, and 0 otherwise.
    pub(crate) fn brackets(self) -> i32 {
        match self {
            Kind::OpenBrace
            | Kind::OpenBracket
            | Kind::OpenParen
            | Kind::OpenInterpolation
            | Kind::OpenDirective => 1,
            Kind::CloseBrace | Kind::CloseBracket | Kind::CloseParen | Kind::CloseTemplate => -1,
            _ => 0,
        }
    }

    /// Like `brackets`, but also counts quotes and heredocs.
    pub(crate) fn depth(self) -> i32 {
        match self {
            Kind::OpenQuote | Kind::OpenHeredoc => 1,
            Kind::CloseQuote | Kind::CloseHeredoc => -1,
            kind => kind.brackets(),
        }
    }
}

/// A token and the width of the whitespace before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Token<'a> {
    pub(crate) kind: Kind,
    pub(crate) text: &'a str,
    pub(crate) spaces: usize,
}

impl Token<'_> {
    /// Returns true if the token ends a line.
    pub(crate) fn ends_line(&self) -> bool {
        match self.kind {
            Kind::Newline => true,
            Kind::Comment => self.text.ends_with('\n'),
            _ => false,
        }
    }
}
