//! What the commands that change hosts share: the session, progress and their last lines.

mod bucket_region;
pub mod condition;
pub mod last_backup;
pub mod local_backup;
pub mod maintenance;
pub mod new_keys;
pub mod reporter;
pub mod session;
