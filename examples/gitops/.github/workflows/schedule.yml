# Maintains the clusters each Monday, and reports on them each day.
name: schedule

on:
  schedule:
    - cron: "0 4 * * 1"
    - cron: "0 7 * * *"
  workflow_dispatch:

permissions:
  actions: read # to check the protection of the environments
  contents: read

jobs:
  scheduled:
    strategy:
      fail-fast: false
      matrix:
        wave: [dev, staging, prod]
    runs-on: ${{ vars.CLUSTERS_RUNNER || 'ubuntu-24.04' }}
    environment: ${{ matrix.wave }}
    env:
      JOB: ${{ github.event.schedule == '0 4 * * 1' && 'maintain' || 'report' }}
      WAVE: ${{ matrix.wave }}
      QUORATE_ACTOR: schedule/run-${{ github.run_id }}
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: .github/install
      - run: exec ./pipeline "$JOB" "$WAVE"
        env:
          SSH_PRIVATE_KEY: ${{ secrets.SSH_PRIVATE_KEY }}
          SSH_KNOWN_HOSTS: ${{ secrets.SSH_KNOWN_HOSTS }}
          AWS_ACCESS_KEY_ID: ${{ secrets.AWS_ACCESS_KEY_ID }}
          AWS_SECRET_ACCESS_KEY: ${{ secrets.AWS_SECRET_ACCESS_KEY }}
          QUORATE_IDENTITY: ${{ env.JOB == 'maintain' && secrets.QUORATE_IDENTITY || '' }}
          HEARTBEAT_URL: ${{ secrets.HEARTBEAT_URL }}
      - if: ${{ !cancelled() && env.JOB == 'report' }}
        run: cat plans/summary.md >>"$GITHUB_STEP_SUMMARY"
      # This comes last, so that a wrong setting never keeps certificates from being renewed.
      - if: ${{ !cancelled() }}
        run: .github/check-settings "$WAVE"
        env:
          GH_TOKEN: ${{ github.token }}
