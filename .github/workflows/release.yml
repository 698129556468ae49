# Builds and tests a release for each architecture, and attaches the files to a draft, which a maintainer publishes.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          # `cargo install --git` cannot fetch from a shallow clone.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - name: Compare the tag with the version
        run: test "v$(cargo pkgid --package redoubt | sed 's/.*[#@]//')" = "$GITHUB_REF_NAME"
      - run: as-root cargo xtask release --test
      - run: as-root cargo xtask test-install
      - name: Collect the files
        run: |
          mkdir assets
          awk '{ print "target/package/" $2 }' target/package/SHA256SUMS | xargs cp --target-directory assets
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: assets

  draft:
    needs: [ci, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          path: artifacts
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          # Both architectures build the charts and the package with the Redis command names.
          mkdir assets
          for directory in artifacts/*; do cp "$directory"/* assets; done
          (cd assets && sha256sum -- *) > SHA256SUMS
          awk -v heading="## ${GITHUB_REF_NAME#v}" '/^## / { found = $0 == heading; next } found' CHANGELOG.md |
            sed "s,](docs/,]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/docs/,g" > notes.md
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file notes.md assets/* SHA256SUMS
