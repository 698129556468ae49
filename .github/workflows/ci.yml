# Runs the tests for a merge; `soak.yml` has the long ones. The release workflow calls this one.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      # The README's test command must pass without root.
      - run: CARGO_INCREMENTAL=0 cargo test --workspace
      # Hosted runners have no cgroup v1, so some suites are skipped, which `CI=true` would make a failure.
      - run: as-root env CI=false CARGO_INCREMENTAL=0 cargo xtask test --skip-quick

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: cargo xtask audit --advisories
