# `./check all`, with a machine for each shard. This workflow has not run on GitHub yet.
name: gate

on: workflow_dispatch

permissions:
  contents: read

jobs:
  shard:
    strategy:
      fail-fast: false
      matrix:
        shard: [simulator, etcd, journeys]
    uses: ./.github/workflows/check.yml # zizmor: ignore[self-repository]
    with:
      form: all
      shard: ${{ matrix.shard }}
