# What .ci/run and .ci/long share. Each lists its stages in $stages, and defines a function stage_NAME for each.
set -euo pipefail
cd "$(dirname "$0")/.."

# The programs that tests use beside Go. A test fails, instead of skipping, if ATOLL_REQUIRE names a missing one.
packages=(redis-server redis-tools python3-redis python3-celery python3-rq python3-django-redis
  python3-django-cacheops python3-channels-redis python3-flask-limiter php-cli php-redis php-illuminate-queue php-illuminate-redis
  php-illuminate-cache php-predis libredis-perl ruby-sidekiq nodejs node-redis protobuf-compiler curl jq openssl gcc libc6-dev systemd dpkg iproute2 util-linux
  prometheus prometheus-redis-exporter chromium-headless-shell haproxy qemu-user nftables e2fsprogs mount strace)
export ATOLL_REQUIRE=redis-server,redis-cli,redis-benchmark,python3-redis,python3-celery,python3-rq,python3-django-redis,python3-django-cacheops,python3-channels-redis,python3-flask-limiter,php-redis,php-predis,libredis-perl,php-illuminate-queue,sidekiq,node-redis,protoc,curl,jq,openssl,ss,systemd-analyze,dpkg-deb,prometheus,promtool,prometheus-redis-exporter,chromium-headless-shell,haproxy,qemu-user,released-program,namespaces,/dev/shm

# Random tests draw the same numbers in every CI run. Runs by hand draw new ones.
export RAPID_SEED=${RAPID_SEED:-1}

# The release's build settings. With -trimpath, all clones share Go's caches. Debug information is a tenth of the compiler's work,
# and stack traces don't need it.
export CGO_ENABLED=0 GOFLAGS="$(go env GOFLAGS) -trimpath -gcflags=all=-dwarf=false"

as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi
}

stage_install() {
  local known missing=()
  known=$(dpkg-query -W -f ' ${Package}:${db:Status-Status} ')
  for p in "${packages[@]}"; do
    [[ $known == *" $p:installed "* ]] || missing+=("$p")
  done
  if ((${#missing[@]})); then
    as_root apt-get update -q
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "${missing[@]}"
  fi
  go version
}

# Many tests wait more than they compute, so more of them run at once than there are processors.
packages_at_once=$(($(nproc) + 1))

# Runs go test without cached results and without budgets.
# Tests have small heaps, and would spend a fifth of their time collecting garbage. The servers that they start don't inherit GOGC.
go_test() {
  GOGC=300 go test -count=1 -vet=off -timeout 30m -p "$packages_at_once" -parallel "$(($(nproc) * 2))" "$@"
}

# Runs one step of a stage. If it fails, the stage continues, and fails at its end.
check() {
  "$@" || stage_status=$?
}

# Runs one stage in a subshell, prints the time that it took, and adds it to $failed if it fails.
run_stage() {
  local TIMEFORMAT="--- $1: %0Rs elapsed, CPU %0Us user and %0Ss system"
  printf '\n=== %s (%ds)\n' "$1" "$SECONDS"
  set +e # As the condition of an if, the subshell would ignore set -e.
  time (
    set -e
    stage_status=0
    "stage_$1"
    exit "$stage_status"
  )
  local status=$?
  set -e
  if ((status != 0)); then
    printf 'the stage %s failed with status %d\n' "$1" "$status"
    failed+=("$1")
  fi
}

# Runs the stages given as arguments, or all of $stages in their order, and names those that have failed.
run_stages() {
  (($#)) || set -- "${stages[@]}"
  for stage; do
    if [[ " ${stages[*]} " != *" $stage "* ]]; then
      echo "$0: there is no stage \"$stage\"; the stages are: ${stages[*]}" >&2
      exit 2
    fi
  done
  trap 'exit 130' INT # Otherwise Ctrl-C might end only one stage.
  local failed=()
  for stage; do
    run_stage "$stage"
  done
  if ((${#failed[@]})); then
    printf '\nfailed after %ds: %s\n' "$SECONDS" "${failed[*]}"
    exit 1
  fi
  printf '\npassed after %ds: %s\n' "$SECONDS" "$*"
}
