# Tests the image that users bake: Ubuntu 24.04 from the real package repositories and registries, booted under KVM.
# Every test is a make target, so a failure can be reproduced on any host with KVM and internet access.
name: Ubuntu image

on:
  push:
    branches: [main]
  # The repositories change without a commit here.
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
  workflow_call:
    inputs:
      release:
        description: The artifact with the files of a release, which are booted in addition to the usual tests
        type: string
        required: true

permissions:
  contents: read

concurrency:
  group: ubuntu-${{ github.ref }}
  cancel-in-progress: true

jobs:
  bake:
    name: make image
    if: ${{ !inputs.release }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          # The image's version comes from commit times.
          fetch-depth: 0
          persist-credentials: false
      - run: sudo make image KUBERNETES_VERSION=1.37.4

  boot-release:
    name: make release-boot
    if: ${{ inputs.release }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: ${{ inputs.release }}
          path: build/release
      - run: sudo make check-kvm release-boot
      - uses: actions/upload-artifact@v4
        with:
          name: booted
          path: build/release.booted
          if-no-files-found: error
          compression-level: 0

  suites:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - id: list
        shell: bash
        run: tests/suite --group ubuntu --list --json | jq -r '"names=\(map(.name))"' >>"$GITHUB_OUTPUT"

  test:
    name: ${{ matrix.suite }}
    needs: suites
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.suites.outputs.names) }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: sudo .github/prepare-runner 15 40
      - run: sudo make check-kvm
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      # sudo drops the environment. CI=1 turns a skipped test into a failure.
      - run: sudo env "PATH=$PATH" make suite SUITES=${{ matrix.suite }} TEST_DISTRO=ubuntu KUBERNETES_SOURCE=release DRIVER=qemu CI=1
      - if: always()
        run: sudo .github/collect-logs "$RUNNER_TEMP/logs"
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: ${{ matrix.suite }}
          if-no-files-found: ignore
          path: ${{ runner.temp }}/logs
