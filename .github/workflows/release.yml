# A tag such as v0.8.0 publishes that version. CONTRIBUTING.md describes the steps.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

concurrency: release

jobs:
  test:
    uses: ./.github/workflows/test.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: .ci/publish addresses >>"$GITHUB_ENV"
      - uses: mamba-org/setup-micromamba@v3
      - run: .ci/prepare release
      - run: .ci/lint advisories
      - run: make release
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: target/dist
          if-no-files-found: error

  test-release:
    needs: [build, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.100-bookworm
      options: --privileged --cgroupns=host --init --volume /tmp
    env:
      CARGO_INCREMENTAL: "0"
      PORTOLAN_SMALL_DISK: "1"
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # `cargo install` clones this checkout
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - uses: actions/download-artifact@v8
        with:
          name: releases
          path: ~/.cache/portolan-peers/released
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: target/dist
      - run: .ci/prepare release
      - run: make test-release

  publish:
    needs: test-release
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
      artifact-metadata: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: .ci/publish addresses >>"$GITHUB_ENV"
      - uses: mamba-org/setup-micromamba@v3
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: target/dist
      - uses: actions/attest@v4
        with:
          subject-path: target/dist/*
      - id: image
        run: .ci/publish image >>"$GITHUB_OUTPUT"
        env:
          GH_TOKEN: ${{ github.token }}
      - uses: actions/attest@v4
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
      - run: .ci/publish chart && .ci/publish files
        env:
          GH_TOKEN: ${{ github.token }}
