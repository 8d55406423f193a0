# The checks that every change must pass. This workflow has not run on GitHub yet.
name: check

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:
    inputs:
      form:
        description: The form of `./check` to run instead, `all` or `complete`.
        type: string
        required: true
      shard:
        description: One of its shards.
        type: string
        required: true

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          # tests/run-linters finds the new scripts in the history.
          fetch-depth: 0
      - uses: actions/cache@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        with:
          path: ~/.cache/quorate-lab
          key: lab-${{ hashFiles('Cargo.lock', 'tests/lab/**') }}
          restore-keys: lab-
      - run: rustup toolchain install 1.100.1 && rustup default 1.100.1
      - name: Install micromamba
        run: |
          conda create -qy -p "$RUNNER_TEMP/mamba" --override-channels -c conda-forge micromamba=2
          sudo ln -s "$RUNNER_TEMP/mamba/bin/micromamba" /usr/local/bin/
      # The lab needs root. The next step makes the cache readable again, so that it can be saved.
      - run: sudo --preserve-env=HOME,PATH .ci/run ${SHARD:+./check "$FORM" "$SHARD"}
        env:
          FORM: ${{ inputs.form }}
          SHARD: ${{ inputs.shard }}
      - run: sudo chown -R "$USER" ~/.cache/quorate-lab
        if: always()
