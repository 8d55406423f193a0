# README.md describes the environments and their secrets. The steps use "exec" because GitHub signals
# only the first process of a canceled step.
name: clusters

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "0 6 * * 1"
  workflow_dispatch:

permissions:
  contents: read

env:
  QUORATE_ACTOR: ${{ github.triggering_actor }}/run-${{ github.run_id }}

jobs:
  validate:
    if: github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: .github/install
      - run: ./pipeline validate

  plan:
    if: github.event_name == 'push' || github.event_name == 'workflow_dispatch'
    runs-on: ${{ vars.CLUSTERS_RUNNER || 'ubuntu-24.04' }}
    environment: clusters
    permissions:
      actions: read # to check the protection of the environment
      contents: read
    outputs:
      digest: ${{ steps.show.outputs.DIGEST }}
    steps:
      # GitHub creates environments without protection.
      - name: Check that the environment "apply" has required reviewers
        run: gh api "repos/$GITHUB_REPOSITORY/environments/apply" --jq '.protection_rules[].type' | grep -x required_reviewers
        env:
          GH_TOKEN: ${{ github.token }}
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: .github/install
      - id: plan
        run: exec ./pipeline plan
        env:
          SSH_PRIVATE_KEY: ${{ secrets.SSH_PRIVATE_KEY }}
          SSH_KNOWN_HOSTS: ${{ secrets.SSH_KNOWN_HOSTS }}
          AWS_ACCESS_KEY_ID: ${{ secrets.AWS_ACCESS_KEY_ID }}
          AWS_SECRET_ACCESS_KEY: ${{ secrets.AWS_SECRET_ACCESS_KEY }}
      # A cluster that fails does not block the plans of the others.
      - id: show
        if: ${{ !cancelled() && steps.plan.outcome != 'skipped' }}
        run: |
          cat plans/summary.md >>"$GITHUB_STEP_SUMMARY"
          cat plans/digest.env >>"$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: ${{ !cancelled() && steps.show.outputs.DIGEST != '' }}
        with:
          name: plans
          path: plans
          overwrite: true

  apply:
    needs: plan
    if: ${{ !cancelled() && needs.plan.outputs.digest != '' }}
    runs-on: ${{ vars.CLUSTERS_RUNNER || 'ubuntu-24.04' }}
    environment: apply
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: .github/install
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: plans
          path: plans
      - run: exec ./pipeline apply "$DIGEST"
        env:
          SSH_PRIVATE_KEY: ${{ secrets.SSH_PRIVATE_KEY }}
          SSH_KNOWN_HOSTS: ${{ secrets.SSH_KNOWN_HOSTS }}
          AWS_ACCESS_KEY_ID: ${{ secrets.AWS_ACCESS_KEY_ID }}
          AWS_SECRET_ACCESS_KEY: ${{ secrets.AWS_SECRET_ACCESS_KEY }}
          QUORATE_IDENTITY: ${{ secrets.QUORATE_IDENTITY }}
          DIGEST: ${{ needs.plan.outputs.digest }}

  maintain:
    if: github.event_name == 'schedule'
    runs-on: ${{ vars.CLUSTERS_RUNNER || 'ubuntu-24.04' }}
    environment: clusters
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: .github/install
      - run: exec ./pipeline maintain
        env:
          SSH_PRIVATE_KEY: ${{ secrets.SSH_PRIVATE_KEY }}
          SSH_KNOWN_HOSTS: ${{ secrets.SSH_KNOWN_HOSTS }}
          AWS_ACCESS_KEY_ID: ${{ secrets.AWS_ACCESS_KEY_ID }}
          AWS_SECRET_ACCESS_KEY: ${{ secrets.AWS_SECRET_ACCESS_KEY }}
          QUORATE_IDENTITY: ${{ secrets.QUORATE_IDENTITY }}
