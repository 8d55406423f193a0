# Plans a pull request offline, and posts the result as one comment.
name: review

on:
  pull_request:

permissions:
  contents: read

# Otherwise the plan of an earlier push could replace that of a later one.
concurrency:
  group: review-${{ github.event.pull_request.number }}
  cancel-in-progress: true

jobs:
  # This job runs the pull request's code, so it can read the states and nothing else.
  review:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          fetch-depth: 2 # The base shows deleted clusters and changed keys.
      - run: .github/install
      - run: ./pipeline review
        env:
          REVIEW_AWS_ACCESS_KEY_ID: ${{ secrets.REVIEW_AWS_ACCESS_KEY_ID }}
          REVIEW_AWS_SECRET_ACCESS_KEY: ${{ secrets.REVIEW_AWS_SECRET_ACCESS_KEY }}
      - if: ${{ !cancelled() }}
        run: |
          mkdir -p plans
          [ -s plans/summary.md ] || echo "**The review has failed.** See its log." >plans/summary.md
          cat plans/summary.md >>"$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: ${{ !cancelled() }}
        with:
          name: review
          path: plans/summary.md
          overwrite: true

  # This job can write, so it checks out nothing. A fork's token cannot comment.
  comment:
    needs: review
    if: ${{ !cancelled() && github.event.pull_request.head.repo.full_name == github.repository }}
    runs-on: ubuntu-24.04
    permissions:
      pull-requests: write
    steps:
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: review
      - run: |
          # A part of the summary could look harmless, and lack a new access.
          if [ "$(wc -c <summary.md)" -gt 65000 ]; then
            echo "**The plan is too long for a comment.** Read it in the summary of the run." >summary.md
          fi
          { echo "<!-- quorate -->"; cat summary.md; echo; echo "Planned for $COMMIT."; } >comment.md
          issues=repos/$GITHUB_REPOSITORY/issues
          id=$(gh api --paginate "$issues/$NUMBER/comments" --jq '.[] |
            select(.user.login == "github-actions[bot]" and (.body | startswith("<!-- quorate -->"))).id' | tail -n 1)
          if [ -n "$id" ]; then
            gh api --silent -X PATCH "$issues/comments/$id" -F body=@comment.md
          else
            gh api --silent -X POST "$issues/$NUMBER/comments" -F body=@comment.md
          fi
        env:
          GH_TOKEN: ${{ github.token }}
          NUMBER: ${{ github.event.pull_request.number }}
          COMMIT: ${{ github.event.pull_request.head.sha }}
