# Plans one wave, and applies it after its approval. README.md describes the environments. The steps
# use "exec" because GitHub signals only the first process of a canceled step.
name: wave

on:
  workflow_call:
    inputs:
      wave: { type: string, required: true }
      cluster: { type: string, default: "" }
      operation: { type: string, default: apply }
      arguments: { type: string, default: "" }

permissions:
  contents: read

env:
  QUORATE_ACTOR: ${{ github.triggering_actor }}/run-${{ github.run_id }}
  WAVE: ${{ inputs.wave }}
  CLUSTER: ${{ inputs.cluster }}

jobs:
  plan:
    runs-on: ${{ vars.CLUSTERS_RUNNER || 'ubuntu-24.04' }}
    environment: ${{ inputs.wave }}
    permissions:
      actions: read # to check the protection of the environments
      contents: read
    outputs:
      digest: ${{ steps.show.outputs.DIGEST }}
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: .github/check-settings "$WAVE"
        env:
          GH_TOKEN: ${{ github.token }}
      - run: .github/install
      - id: plan
        run: exec ./pipeline plan "$WAVE${CLUSTER:+/$CLUSTER}" "$OPERATION" "$ARGUMENTS"
        env:
          OPERATION: ${{ inputs.operation }}
          ARGUMENTS: ${{ inputs.arguments }}
          SSH_PRIVATE_KEY: ${{ secrets.SSH_PRIVATE_KEY }}
          SSH_KNOWN_HOSTS: ${{ secrets.SSH_KNOWN_HOSTS }}
          AWS_ACCESS_KEY_ID: ${{ secrets.AWS_ACCESS_KEY_ID }}
          AWS_SECRET_ACCESS_KEY: ${{ secrets.AWS_SECRET_ACCESS_KEY }}
      # A cluster that fails does not block the others in its wave.
      - id: show
        if: ${{ !cancelled() && steps.plan.outcome != 'skipped' }}
        run: |
          cat plans/summary.md >>"$GITHUB_STEP_SUMMARY"
          grep -vx DIGEST=none plans/digest.env >>"$GITHUB_OUTPUT" || true
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: ${{ !cancelled() && steps.show.outputs.DIGEST != '' }}
        with:
          name: plans-${{ inputs.wave }}
          path: plans
          overwrite: true

  apply:
    needs: plan
    if: ${{ !cancelled() && needs.plan.outputs.digest != '' }}
    runs-on: ${{ vars.CLUSTERS_RUNNER || 'ubuntu-24.04' }}
    environment: ${{ inputs.wave }}-apply
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: true # read-only, to compare this commit with the main branch
      - run: .github/install
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: plans-${{ inputs.wave }}
          path: plans
      - run: exec ./pipeline apply "$WAVE${CLUSTER:+/$CLUSTER}" "$DIGEST"
        env:
          DIGEST: ${{ needs.plan.outputs.digest }}
          SSH_PRIVATE_KEY: ${{ secrets.SSH_PRIVATE_KEY }}
          SSH_KNOWN_HOSTS: ${{ secrets.SSH_KNOWN_HOSTS }}
          AWS_ACCESS_KEY_ID: ${{ secrets.AWS_ACCESS_KEY_ID }}
          AWS_SECRET_ACCESS_KEY: ${{ secrets.AWS_SECRET_ACCESS_KEY }}
          QUORATE_IDENTITY: ${{ secrets.QUORATE_IDENTITY }}
