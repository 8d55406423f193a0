//! Decodes the `quorate` settings block.

use std::collections::BTreeMap;

use super::Decoder;
use super::contents::{Argument, BlockBody};
use crate::config::{RequiredVersion, Seal, SettingsBlock, SignCommandBlock, UnsealMethods};
use crate::source::Span;
use crate::syntax::Expr;
use crate::value::Value;

impl Decoder<'_> {
    pub(super) fn quorate(&mut self, block: BlockBody) {
        let blocks = ["backend", "seal", "sign_command"];
        let (_, mut contents) = self.contents(block, [], &["required_version"], &blocks);
        if let Some(expr) = contents.take("required_version") {
            let span = expr.span();
            if let Some(constraints) = self.string(Some(expr)) {
                self.required_version(RequiredVersion { constraints, span });
            }
        }
        for backend in contents.take_blocks("backend") {
            let label = self.labels(&backend, ["type"]);
            let first = self.settings.backend.as_ref().map(|first| first.span);
            if self.check_unique_setting(&backend, first) && label.is_some() {
                self.settings.backend = Some(self.settings_block(backend));
            }
        }
        for seal in contents.take_blocks("seal") {
            let first = self.settings.seal.as_ref().map(|first| first.span);
            if self.check_unique_setting(&seal, first) {
                self.settings.seal = Some(self.seal(seal));
            }
        }
        for sign_command in contents.take_blocks("sign_command") {
            self.sign_command(sign_command);
        }
    }

    fn sign_command(&mut self, block: BlockBody) {
        let (labels, mut contents) = self.contents(block, ["name"], &["command"], &[]);
        let span = contents.span;
        let Some(expr) = contents.required("command", self) else { return };
        let Some(value) = self.constant(&expr) else { return };
        let Some(command) = value.as_str().filter(|command| !command.trim().is_empty()) else {
            let detail = "This argument must be a shell command, as one string.";
            self.error("Unsuitable value", detail, expr.span());
            return;
        };
        let Some([name]) = labels else { return };
        let first = self.settings.sign_commands.get(&name).map(|first| first.span);
        if self.check_unique("sign command", &name, first, span) {
            let declared = SignCommandBlock { command: command.to_owned(), span };
            self.settings.sign_commands.insert(name, declared);
        }
    }

    fn required_version(&mut self, required: RequiredVersion) {
        if let Some(first) = &self.settings.required_version {
            let place = self.sources.location(first.span);
            let detail = format!("required_version was already set at {place}.");
            self.error("Duplicate declaration", detail, required.span);
            return;
        }
        if let Err(error) = required.check() {
            self.diags.error(*error);
        }
        self.settings.required_version = Some(required);
    }

    fn check_unique_setting(&mut self, block: &BlockBody, first: Option<Span>) -> bool {
        let Some(first) = first else { return true };
        let place = self.sources.location(first);
        let detail = format!("A {:?} block was already declared at {place}.", block.kind);
        self.error("Duplicate declaration", detail, block.span);
        false
    }

    fn settings_block(&mut self, block: BlockBody) -> SettingsBlock {
        let mut attrs = BTreeMap::new();
        self.arguments(block.body, |decoder, Argument { name, at, expr }| {
            attrs.extend(decoder.constant(&expr).map(|value| (name, (value, at))));
        });
        let label = block.labels.into_iter().next().map(|label| label.text);
        SettingsBlock { label, attrs, span: block.span }
    }

    fn seal(&mut self, block: BlockBody) -> Seal {
        let attrs = ["recipients", "identity"];
        let (_, mut contents) = self.contents(block, [], &attrs, &[]);
        let recipients = contents.take("recipients").map(|expr| self.recipients(&expr));
        let identity = self.string(contents.take("identity"));
        let recipients = recipients.unwrap_or_default();
        Seal { recipients, unseal: UnsealMethods { identity }, span: contents.span }
    }

    fn recipients(&mut self, expr: &Expr) -> Vec<(String, Span)> {
        let Some(value) = self.constant(expr) else { return Vec::new() };
        let all = value.elements().unwrap_or_default();
        let recipient = |text: &Value| Some((text.as_str()?.to_owned(), expr.span()));
        let recipients: Option<Vec<_>> = all.iter().map(recipient).collect();
        recipients.filter(|recipients| !recipients.is_empty()).unwrap_or_else(|| {
            let detail = "This argument must be a list of age recipients, which are strings that \
                          start with \"age1\".";
            self.error("Unsuitable value", detail, expr.span());
            Vec::new()
        })
    }
}
