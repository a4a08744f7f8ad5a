//! Returns options of this node to earlier values, for `settings::provisional`.

use holdfast_config::Config;
use holdfast_config::kind::Origin;
use holdfast_engine::CommandError;
use serde::{Deserialize, Serialize};
use tracing::error;

use super::change::{self, Pair};
use super::network;
use crate::node::core::Core;

const FAILED: &str = "cannot undo the change of an option; set it again";

/// An option before a change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Earlier {
    pub(crate) text: Vec<u8>,
    /// Whether CONFIG SET-LOCAL overrode a replicated option, which a restart ends.
    #[serde(skip)]
    pub(crate) is_local: bool,
}

impl Earlier {
    /// The option as it is now.
    pub(crate) fn of(core: &Core, name: &'static str) -> Self {
        let own = &core.settings;
        Self {
            text: core.config.settings.text(name).unwrap_or_default().to_vec(),
            is_local: own.layers.local().contains(&name),
        }
    }
}

/// Restores the options together, as a certificate and its key need. If that fails, for example
/// because a port is taken, it restores all that it can.
pub(crate) fn restore(core: &mut Core, values: &[(String, Earlier)]) {
    if values.is_empty() || try_restore(core, values).is_ok() {
        return;
    }
    for value in values {
        if let Err(error) = try_restore(core, std::slice::from_ref(value)) {
            error!(option = value.0, %error, "{FAILED}");
        }
    }
}

fn try_restore(core: &mut Core, values: &[(String, Earlier)]) -> Result<(), CommandError> {
    let texts = values
        .iter()
        .map(|(name, it)| (name.as_str(), it.text.as_slice()));
    let changed = with_values(core.config.clone(), texts.clone());
    let pairs: Vec<Pair<'_>> = texts.map(|(name, text)| [name.as_bytes(), text]).collect();
    network::switch(core, None, &pairs, &changed)?;
    let layers = &mut core.settings.layers;
    for (name, earlier) in values {
        match earlier.is_local {
            true => layers.keep_local(name.as_bytes(), &changed),
            false => layers.remove_local(name.as_bytes()),
        }
    }
    change::replace_config(core, changed);
    Ok(())
}

/// A configuration with values that its options have had before.
pub(crate) fn with_values<'a>(
    mut config: Config,
    values: impl IntoIterator<Item = (&'a str, &'a [u8])>,
) -> Config {
    for (option, text) in values {
        if let Err(error) = config.set(option.as_bytes(), &[text], Origin::Command) {
            error!(option, %error, "{FAILED}");
        }
    }
    config
}
