# Sourced in the repository's root. Sets `quorate` to $QUORATE, or else to a new release build.
[ -n "${QUORATE:-}" ] || cargo build --release -q --package quorate
quorate=$(realpath "${QUORATE:-${CARGO_TARGET_DIR:-target}/release/quorate}")
