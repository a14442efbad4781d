# Checks a tagged commit, builds its release, and keeps the files as an artifact of the run. It publishes nothing.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  run:
    uses: ./.github/workflows/run.yml

  long:
    uses: ./.github/workflows/long.yml

  build:
    needs: [run, long]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # deploy/release compares the commit's tags with the version.
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod # the Go that govulncheck has checked
          cache: false
      - run: deploy/release "$RUNNER_TEMP/release"
      - uses: actions/upload-artifact@v6
        with:
          name: atoll-${{ github.ref_name }}
          path: ${{ runner.temp }}/release
          if-no-files-found: error
          compression-level: 0
