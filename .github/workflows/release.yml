name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  # On a branch, this builds the files without a release.
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04, target: release-check }
          # The lab's container runtimes need amd64.
          - { arch: arm64, runner: ubuntu-24.04-arm, target: dist }
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: make github-run TARGET=${{ matrix.target }}
        env:
          REQUIRE_ADVISORIES: 1
      - run: make image
      - uses: actions/upload-artifact@v7
        with:
          name: dist-${{ matrix.arch }}
          path: target/dist
          if-no-files-found: error
          retention-days: 14

  draft:
    if: github.ref_type == 'tag'
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          path: target/artifacts
      - run: make github-draft
        env:
          TAG: ${{ github.ref_name }}
          GH_TOKEN: ${{ github.token }}
