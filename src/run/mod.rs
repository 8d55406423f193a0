//! What the commands that change hosts share: the session, saved plans, releases, progress and
//! their last lines.

mod bucket_region;
pub mod condition;
pub mod last_backup;
pub mod local_backup;
pub mod maintenance;
pub mod new_keys;
pub mod plan_file;
pub mod recipient_change;
pub mod releases;
pub mod reporter;
pub mod session;
