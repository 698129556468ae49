# Runs the simulator with new seeds every day.
name: Simulate

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  simulate:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      # Each day has 10,000 seeds of its own, which start with its date.
      - run: >-
          as-root cargo xtask simulate --checked --seed "$(date --utc +%Y%m%d)0000"
          --deployments 500 --passive-regions 20 --active-regions 40 --clusters 4000 --regions 3000
