//! An example extension that uses every part of the extension interface, and tests it. It is never shipped.
//!
//! It adds the data type [`label::Label`], a text that can grow, and an index from texts to keys. The index covers the
//! labels, and the field `label` of hashes, whose keys start with the prefix given to `TOY.CREATE`.

mod commands;
mod index;
mod label;

use conf::Row;
use engine::Extension;

/// The name of the setting that limits the length of a label.
const LABEL_BYTES_MAX: &str = "toy-max-label-size";

/// The extension.
pub static EXTENSION: Extension = Extension {
    name: "toy",
    version: 1,
    commands: commands::ALL,
    has_uppercase_names: false,
    types: &[label::TYPE],
    settings: &[Row::bytes(LABEL_BYTES_MAX, 1 << 20, 1, 1 << 30)],
    aux_types: &[index::DEFINITION_TYPE],
    start: |_| Box::new(index::State::default()),
    serve: |_| {},
};
