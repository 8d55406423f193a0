# Builds a release from a tag such as v0.1.0, for x86-64 and arm64: archives for Linux (static) and
# macOS, Debian packages, checksums, an SBOM and a container image. Only the last job can write, and
# it compiles nothing.
# This workflow has not run on GitHub yet, and Quorate is untested on macOS.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  check:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: grep -qx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN"
      - run: sudo --preserve-env=HOME,PATH,RUSTUP_TOOLCHAIN .ci/run ./check release

  sbom:
    needs: check
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo install --locked cargo-cyclonedx@0.5.7
      - run: cargo cyclonedx --format json --spec-version 1.5 --target all --override-filename quorate_sbom.cdx
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: sbom
          path: quorate_sbom.cdx.json

  package:
    needs: check
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, target: x86_64-unknown-linux-musl }
          - { runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-musl }
          - { runner: macos-15-intel, target: x86_64-apple-darwin }
          - { runner: macos-15, target: aarch64-apple-darwin }
    runs-on: ${{ matrix.runner }}
    env:
      RUST_TARGET: ${{ matrix.target }}
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Install musl
        if: runner.os == 'Linux'
        run: |
          sudo apt-get update -q && sudo apt-get install -yq musl-tools
          echo "CC_$(uname -m)_unknown_linux_musl=musl-gcc" >>"$GITHUB_ENV"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --target "$RUST_TARGET"
      - run: ./package "$RUST_TARGET"
      - name: Write a cluster's files with the packaged binary
        run: |
          tar -xzf target/package/*.tar.gz --strip-components=1 -C "$RUNNER_TEMP"
          quorate() { "$RUNNER_TEMP/bin/quorate" -C examples/local-directories "$@"; }
          quorate init
          quorate apply -auto-approve
          quorate plan -detailed-exitcode
      - name: Check that the binary is static
        if: runner.os == 'Linux'
        run: file "$RUNNER_TEMP/bin/quorate" | grep -E 'static(ally|-pie) linked'
      - name: Build the image of this architecture
        if: runner.os == 'Linux'
        run: |
          architecture=$(dpkg --print-architecture)
          docker build --tag "quorate:$architecture" .
          docker save --output "target/package/image-$architecture.tar" "quorate:$architecture"
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: ${{ matrix.target }}
          path: |
            target/package/quorate_*
            target/package/image-*

  smoke:
    needs: package
    uses: ./.github/workflows/smoke.yml # zizmor: ignore[self-repository]
    with:
      packaged: true

  publish:
    needs: [package, sbom, smoke]
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      attestations: write # to store the provenance
      contents: write # to create the release
      id-token: write # to sign the provenance
      packages: write # to push the image
    env:
      GH_TOKEN: ${{ github.token }}
      IMAGE: ghcr.io/${{ github.repository }}
    steps:
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          path: artifacts
      - name: Take only the expected files of each job
        run: mv artifacts/{x86_64,aarch64}-{unknown-linux-musl,apple-darwin}/* artifacts/sbom/quorate_sbom.cdx.json .
      - name: Push the image
        id: image
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          image=$IMAGE:${GITHUB_REF_NAME#v}
          for architecture in amd64 arm64; do
            docker load --input "image-$architecture.tar"
            docker tag "quorate:$architecture" "$image-$architecture"
            docker push "$image-$architecture"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          echo "digest=$(docker buildx imagetools inspect "$image" --format '{{json .Manifest}}' | jq -r .digest)" >>"$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.image.outputs.digest }}
      - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with:
          subject-path: quorate_*
      - name: Publish the release
        env:
          DIGEST: ${{ steps.image.outputs.digest }}
        run: |
          sha256sum quorate_* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag \
            --notes "See CHANGELOG.md. Image: $IMAGE@$DIGEST" quorate_* SHA256SUMS
