# Runs one operation on one cluster, after the approval of its wave.
name: operate

on:
  workflow_dispatch:
    inputs:
      wave: { type: choice, options: [dev, staging, prod] }
      cluster: { type: string, description: "The directory within the wave, such as eu" }
      operation: { type: choice, options: [restart, reboot, replace, destroy, apply] }
      arguments: { type: string, description: "The members to restart or reboot, or the addresses to replace" }

permissions:
  actions: read
  contents: read

jobs:
  operate:
    uses: ./.github/workflows/wave.yml # zizmor: ignore[secrets-inherit,self-repository]
    with:
      wave: ${{ inputs.wave }}
      cluster: ${{ inputs.cluster }}
      operation: ${{ inputs.operation }}
      arguments: ${{ inputs.arguments }}
    secrets: inherit
