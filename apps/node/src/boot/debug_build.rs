//! Warns an operator who runs a debug build in production.

use crate::config::{Config, Mode};

const WARNING: &str = "this tallyd is a debug build, which is for development only: it is slow, and environment \
     variables can shift its clock, crash it and replace the program digest that it logs; install a release build";

/// Returns a warning if this is a debug build and the node is in production mode.
///
/// The node still starts, because the tests of production mode run debug builds.
pub fn debug_build_warning(config: &Config) -> Option<&'static str> {
    (cfg!(debug_assertions) && matches!(config.mode, Mode::Production)).then_some(WARNING)
}
