# Runs every suite of `cargo xtask soak` once a week.
name: Soak

on:
  schedule:
    - cron: "43 3 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      # Together, the suites take longer than one job may run.
      matrix:
        part: [0, 1, 2, 3, 4, 5, 6, 7]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The upgrade tests build the previous release from the history.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - run: rustup toolchain install nightly --profile minimal --component miri,rust-src
      # Hosted runners have no cgroup v1, so some suites are skipped, which `CI=true` would make a failure.
      - shell: bash
        env:
          CARGO_INCREMENTAL: "0"
          PART: ${{ matrix.part }}
          PARTS: ${{ strategy.job-total }}
        run: |
          as-root cargo xtask soak --list |
            awk -v part="$PART" -v parts="$PARTS" 'NR % parts == part { print $1 }' |
            xargs --no-run-if-empty as-root env CI=false cargo xtask soak
