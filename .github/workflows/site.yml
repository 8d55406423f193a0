# Builds the documentation site and checks its links. From main, it also publishes the site, for
# which the repository's source of Pages must be "GitHub Actions".
# This workflow has not run on GitHub yet.
name: site

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: site-${{ github.ref }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Install mdBook
        run: |
          conda create -qy -p "$RUNNER_TEMP/mdbook" --override-channels -c conda-forge mdbook=0.5.2
          sudo ln -s "$RUNNER_TEMP/mdbook/bin/mdbook" /usr/local/bin/
      - run: docs/site/build
      - uses: actions/upload-pages-artifact@7b1f4a764d45c48632c6b24a0339c27f5614fb0b # v4.0.0
        with:
          path: target/site/book

  publish:
    if: github.event_name == 'push'
    needs: build
    runs-on: ubuntu-24.04
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    permissions:
      id-token: write # to prove the origin of the deployment
      pages: write # to deploy
    steps:
      - id: pages
        uses: actions/deploy-pages@d6db90164ac5ed86f2b6aed7e0febac5b3c0c03e # v4.0.5
