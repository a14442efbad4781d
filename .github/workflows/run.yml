# Runs .ci/run, which every change must pass.
name: run

on:
  push:
    branches: ["**"] # release.yml calls this workflow for a tag.
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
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
