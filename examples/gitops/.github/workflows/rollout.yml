# Applies the main branch in waves. A wave is planned once the previous one has succeeded.
# A called workflow gets the secrets of its environment only with "secrets: inherit".
name: rollout

on:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  actions: read
  contents: read

jobs:
  dev:
    uses: ./.github/workflows/wave.yml # zizmor: ignore[secrets-inherit,self-repository]
    with: { wave: dev }
    secrets: inherit

  staging:
    needs: dev
    uses: ./.github/workflows/wave.yml # zizmor: ignore[secrets-inherit,self-repository]
    with: { wave: staging }
    secrets: inherit

  prod:
    needs: staging
    uses: ./.github/workflows/wave.yml # zizmor: ignore[secrets-inherit,self-repository]
    with: { wave: prod }
    secrets: inherit
