# Installs the release archive on a hosted runner, and creates, backs up and restores a cluster there
# with etcd's official download. That covers what the lab cannot: Ubuntu, a virtual machine, arm64,
# the static binary and the download. The release workflow calls it. Start it by hand before a tag.
# This workflow has never run on GitHub. Its script has run only on a Debian host of the lab.
name: smoke

on:
  workflow_call:
    inputs:
      packaged:
        description: Use the archives that this run has uploaded, instead of building them.
        type: boolean
        required: true
  workflow_dispatch:

permissions:
  contents: read

jobs:
  smoke:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: ubuntu-24.04, target: x86_64-unknown-linux-musl }
          - { runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-musl }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        if: inputs.packaged
        with:
          name: ${{ matrix.target }}
          path: target/package
      - name: Build the archive
        if: ${{ !inputs.packaged }}
        env:
          RUSTUP_TOOLCHAIN: 1.100.1
          RUST_TARGET: ${{ matrix.target }}
        run: |
          sudo apt-get update -q && sudo apt-get install -yq musl-tools
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target "$RUST_TARGET"
          env "CC_$(uname -m)_unknown_linux_musl=musl-gcc" ./package "$RUST_TARGET"
      - run: tests/run-smoke target/package/quorate_*.tar.gz
