# Runs lint, the Rust tests and a real HA cluster for every pull request.
name: Quick tests

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: quick-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    name: make ${{ matrix.target }}
    strategy:
      fail-fast: false
      matrix:
        target: [test-quick, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The compatibility tests read released commits.
          fetch-depth: 0
          persist-credentials: false
      - run: sudo .github/prepare-runner 7 20
      - run: cargo install --locked cargo-audit
        if: matrix.target == 'test-quick'
      # The Rust tests compare their tables of flags with the compiled control plane, which a download does not include.
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      # The lint suite installs actionlint with micromamba.
      - uses: mamba-org/setup-micromamba@v2
      # sudo drops the environment. CI=1 turns a skipped test into a failure.
      - run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" make ${{ matrix.target }} CI=1
      - if: always()
        run: sudo .github/collect-logs "$RUNNER_TEMP/logs"
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: results-${{ matrix.target }}
          if-no-files-found: ignore
          path: ${{ runner.temp }}/logs
