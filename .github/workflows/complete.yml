# `./check complete`, with a machine for each shard. This workflow has not run on GitHub yet.
name: complete

on: workflow_dispatch

permissions:
  contents: read

jobs:
  shard:
    strategy:
      fail-fast: false
      matrix:
        shard: [integrations, benchmarks, lab-1, lab-2, lab-3, lab-4, lab-5, lab-6, lab-7, lab-8, lab-9, lab-10, lab-11, lab-12]
    uses: ./.github/workflows/check.yml # zizmor: ignore[self-repository]
    with:
      form: complete
      shard: ${{ matrix.shard }}
