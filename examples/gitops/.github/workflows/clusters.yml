# Runs ./pipeline to plan pull requests, apply merged changes and maintain the clusters weekly.
#
# Secrets are in the environment "clusters" (main branch). Pull requests run in "plans", and are
# only validated unless you add secrets there. A plan has root on the hosts: see README.md.
name: clusters

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "0 6 * * 1"
  workflow_dispatch:
    inputs:
      command:
        description: "apply, apply CLUSTER, or unlock CLUSTER ID"
        default: apply

# Running jobs are never canceled. GitHub drops a queued job when a newer one joins its group, which
# is safe because a later merge includes the earlier ones. Other jobs wait for the state lock.
concurrency:
  group: clusters-${{ github.event_name == 'push' && 'apply' || github.event_name == 'pull_request' && github.ref || github.run_id }}
  cancel-in-progress: false

permissions:
  actions: read # to check the protection of the environments
  contents: write # saved plans are stored in branches
  issues: write
  pull-requests: write

jobs:
  clusters:
    # A fork gets no secrets, and its changes never reach the hosts. By hand, only the main branch can be run.
    if: >-
      github.event_name == 'pull_request' && github.event.pull_request.head.repo.full_name == github.repository
      || github.ref == 'refs/heads/main'
    # Pull requests run unreviewed code, so they get a hosted runner. A branch can edit this line:
    # restrict a self-hosted runner as "Isolate the runners" in README.md describes.
    runs-on: ${{ github.event_name != 'pull_request' && vars.CLUSTERS_RUNNER || 'ubuntu-24.04' }}
    environment: ${{ github.event_name == 'pull_request' && 'plans' || 'clusters' }}
    env:
      SSH_PRIVATE_KEY: ${{ secrets.SSH_PRIVATE_KEY }}
      SSH_KNOWN_HOSTS: ${{ secrets.SSH_KNOWN_HOSTS }}
      AWS_ACCESS_KEY_ID: ${{ secrets.AWS_ACCESS_KEY_ID }}
      AWS_SECRET_ACCESS_KEY: ${{ secrets.AWS_SECRET_ACCESS_KEY }}
      # Only an apply needs the identity, so the environment "plans" has none.
      QUORATE_IDENTITY: ${{ secrets.QUORATE_IDENTITY }}
      GH_TOKEN: ${{ github.token }}
      QUORATE_VERSION: 0.1.0
    steps:
      # GitHub creates environments without protection. A branch can remove this step, so it does
      # not replace the protection. It keeps the pipeline from working until that is in place.
      - name: Check that the SSH key is protected
        if: env.SSH_PRIVATE_KEY != ''
        run: |
          environment=clusters path=/deployment-branch-policies rule='[.branch_policies[] | [.type, .name]] == [["branch", "main"]]'
          if [ "$GITHUB_EVENT_NAME" = pull_request ]; then
            environment=plans path= rule='any(.protection_rules[]?; .prevent_self_review == true)'
          fi
          if [ "$(gh api "repos/$GITHUB_REPOSITORY/environments/$environment$path" --jq "$rule")" != true ]; then
            echo "::error::Any branch can use the SSH key in \"$environment\". Protect that environment as README.md describes."
            exit 1
          fi
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - name: Install Quorate
        run: |
          cd "$RUNNER_TEMP"
          package=quorate_${QUORATE_VERSION}_amd64.deb
          gh release download "v$QUORATE_VERSION" --repo quorate/quorate --pattern "$package" --pattern SHA256SUMS
          sha256sum --check --ignore-missing SHA256SUMS
          sudo apt-get install -y "./$package"
      # With "exec" a cancelled job reaches the pipeline: GitHub signals only the first process of a step.
      - name: Review
        if: github.event_name == 'pull_request'
        run: exec ./pipeline review "origin/$GITHUB_BASE_REF"
      - name: Apply
        if: github.event_name == 'push'
        run: exec ./pipeline apply
      - name: Maintain
        if: github.event_name == 'schedule'
        run: exec ./pipeline maintain
      - name: Run by hand
        if: github.event_name == 'workflow_dispatch'
        env:
          COMMAND: ${{ inputs.command }}
        run: |
          read -ra words <<<"$COMMAND"
          case ${words[0]} in apply | unlock) ;; *) echo "::error::Use apply or unlock."; exit 1 ;; esac
          exec ./pipeline "${words[@]}"
      - name: Comment
        if: always()
        env:
          PULL_REQUEST: ${{ github.event.pull_request.number }}
        run: |
          for comment in .quorate/comments/*.md; do
            [ -e "$comment" ] || continue
            if [ -n "$PULL_REQUEST" ]; then
              gh pr comment "$PULL_REQUEST" --body-file "$comment"
            else
              gh issue create --title "Cluster $(basename "$comment" .md) needs a person" --body-file "$comment"
            fi
          done
