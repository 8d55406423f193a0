//! The data source `state_recipients`: the public keys that the state is encrypted for.
//!
//! As the result of a data source, they are part of a saved plan, so that whoever applies it
//! writes the keys that were reviewed.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DataSource, Refusal};
use quorate_engine::state::Recipients;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Reply};

use crate::attrs;
use crate::attrs::typed::attributes;

attributes! {
    /// The result of the data source.
    struct Contents {
        /// The `recipients` of the `seal` block, or else the public key of the identity that the
        /// state is encrypted for. Empty if neither the state nor an identity tells that key.
        computed public_keys: Option<Vec<String>>,
    }
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let doc = "The age recipients of the state. The snapshot job encrypts its uploads for them.";
    Schema::new("state_recipients", 0, doc, Contents::schema())
});

/// The data source. A command that plans registers it again, with the recipients of its state.
#[derive(Debug, Default)]
pub struct StateRecipients(pub Recipients);

impl DataSource for StateRecipients {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn look(&self, _config: &Value) -> Vec<Ask> {
        Vec::new()
    }

    fn reads_host(&self) -> bool {
        false
    }

    fn is_constant(&self) -> bool {
        true
    }

    fn read(&self, config: &Value, _: &[Reply], _: &RangeInclusive<i64>) -> Result<Value, Refusal> {
        let public_keys: Vec<String> = self.0.iter().cloned().collect();
        Ok(attrs::with(config, [Contents::public_keys(public_keys)]))
    }
}
