# Publishes a release for each version tag, after the Ubuntu workflow has booted its files. See docs/releases.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  package:
    runs-on: ubuntu-24.04
    # Debian 12 has the oldest glibc that the binary must run with.
    container: rust:1-bookworm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: make package
      - uses: actions/upload-artifact@v4
        with:
          name: package
          path: build/package
          if-no-files-found: error
          compression-level: 0

  build:
    needs: package
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: package
          path: build/package
      - run: sudo make release-build KUBERNETES_VERSION=1.37.4
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: build/release
          if-no-files-found: error
          compression-level: 0

  ubuntu:
    needs: build
    uses: ./.github/workflows/ubuntu.yml
    with:
      release: release

  publish:
    needs: ubuntu
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: build/release
      - uses: actions/download-artifact@v4
        with:
          name: booted
          path: build
      - run: printenv KEY | make release-sign RELEASE_KEY=/dev/stdin
        env:
          KEY: ${{ secrets.RELEASE_KEY }}
      - run: make release-publish
        env:
          TAG: ${{ github.ref_name }}
          GH_TOKEN: ${{ github.token }}
