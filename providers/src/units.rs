//! Formats quantities for messages.

/// Formats a size in megabytes, or in GiB if it is a whole number of them, as quotas usually are.
pub fn size(bytes: u64) -> String {
    match bytes {
        ..10_000_000 => format!("{:.2} MB", bytes as f64 / 1e6),
        _ if bytes.is_multiple_of(1 << 30) => format!("{} GiB", bytes >> 30),
        _ => format!("{:.0} MB", bytes as f64 / 1e6),
    }
}
