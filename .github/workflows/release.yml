# Checks a tagged commit, builds its release, and keeps the files as an artifact of the run. It publishes nothing.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      # .ci/run installs the packages of Debian 12, as root.
      image: golang:1.26-bookworm
      # The tests create network and mount namespaces, and write to /proc/sys in them. --init reaps the orphans of the
      # processes that they kill.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The tests build the commits of earlier releases.
          persist-credentials: false
      # The checkout belongs to the runner's user, so git would refuse it for root.
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run

  # This job needs the runner's Docker daemon, so it has no container.
  build:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # deploy/release compares the commit's tags with the version.
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache: false
      - run: deploy/release "$RUNNER_TEMP/release"
      - uses: actions/upload-artifact@v6
        with:
          name: atoll-${{ github.ref_name }}
          path: ${{ runner.temp }}/release
          if-no-files-found: error
          compression-level: 0
