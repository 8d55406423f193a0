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
        shard: [code, seeds, integrations, benchmarks, hosts-1, hosts-2, hosts-3, hosts-4, hosts-5, hosts-6, hosts-7, hosts-8]
    uses: ./.github/workflows/check.yml # zizmor: ignore[self-repository]
    with:
      shard: ${{ matrix.shard }}
