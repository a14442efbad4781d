# Runs .ci/long and govulncheck. Each stage has a job of its own, because GitHub ends a job after six hours.
name: long

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  long:
    strategy:
      fail-fast: false
      matrix:
        stage: [full, full_clusters, full_faults, seeds, planted, outages, moves, exports, oracle, errors, memory, conservation, upgrade, package, release, compose, pods, fuzz, race, race_commands, race_servers, race_migration, race_clusters, race_regions, race_faults]
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      # As in run.yml. The volume and the host's cgroups are for the Docker daemon below.
      image: golang:1.26-bookworm
      options: --privileged --init --cgroupns host
      volumes: [/var/lib/docker]
    env:
      DOCKER_HOST: unix:///run/docker-tests.sock
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The tests build the commits of earlier releases.
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      # The tests mount their temporary directories and connect to published ports, which the runner's own daemon would look
      # for outside this container.
      - name: Start a Docker daemon
        run: |
          apt-get update -q
          DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends docker.io docker-compose apparmor
          setsid dockerd --host "$DOCKER_HOST" >/var/log/dockerd.log 2>&1 &
          timeout 120 sh -c 'until docker info >/dev/null 2>&1; do sleep 1; done' || { cat /var/log/dockerd.log; exit 1; }
      - run: .ci/long install ${{ matrix.stage }}

  # Fails if the product's code can reach a known vulnerability. It is no stage of .ci/long, because it needs vuln.go.dev, and its
  # result changes without a commit.
  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod # The standard library of the Go that go.mod names is checked too.
          cache: false
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...
        env:
          CGO_ENABLED: "0" # as in a release
