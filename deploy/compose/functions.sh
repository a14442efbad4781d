# What ./up and ./restore share.
set -euo pipefail
cd "$(dirname "$0")"

compose() {
	if command -v docker-compose >/dev/null; then docker-compose "$@"; else docker compose "$@"; fi
}

# container SERVICE prints the name of a service's container, after start. Asking compose each time would take seconds.
container() {
	awk -v service="$1" '$1 == service { print substr($2, 2) }' <<<"$containers"
}

# image SERVICE prints the image of a service, as the environment and .env set it. $config is the output of `compose config`.
image() {
	awk -v service="  $1:" '/^  [^ ]/ { inside = ($0 == service) } inside && $1 == "image:" { print $2 }' <<<"$config"
}

# haproxy_image TAG makes an image from this machine's HAProxy and its libraries.
haproxy_image() {
	local program context
	program=$(PATH=$PATH:/usr/sbin command -v haproxy)
	context=$(mktemp -d)
	chmod 755 "$context"
	ldd "$program" | grep -o '/[^ ]*' | xargs -I{} install -D {} "$context{}"
	install -D "$program" "$context/usr/local/sbin/haproxy"
	tar -C "$context" -c . | docker import -c 'USER 65534' - "$1" >/dev/null
	rm -rf "$context"
}

# build_images builds Atoll's image from this checkout. If HAProxy's image is missing and this machine's HAProxy accepts the
# configuration, it makes an image from that, so that no registry is needed. It leaves alone what ATOLL_IMAGE and
# HAPROXY_IMAGE name.
build_images() {
	local config haproxy own=atoll-haproxy:local
	config=$(compose config)
	[ "$(image meta-1)" != atoll:dev ] || ../image atoll:dev >/dev/null
	haproxy=$(image haproxy)
	if [[ $haproxy != haproxy:2.6 && $haproxy != "$own" ]] || [ "$(uname)" != Linux ] || docker image inspect "$haproxy" >/dev/null 2>&1 ||
		! PATH=$PATH:/usr/sbin haproxy -c -q -f haproxy.cfg 2>/dev/null; then
		return
	fi
	echo "Making the image $own from this machine's HAProxy." >&2
	haproxy_image "$own"
	[ "$haproxy" = "$own" ] || printf '\nHAPROXY_IMAGE=%s\n' "$own" >>.env
}

# await SERVICE COMMAND... repeats an atoll command in a service's container until it succeeds. A full sync may take hours,
# so the wait ends only if one of the containers has exited.
await() {
	local container tries=0 reason
	container=$(container "$1")
	until reason=$(docker exec "$container" /atoll "${@:2}" 2>&1); do
		if ((++tries % 50 == 0)); then
			echo "Waiting for $1: $reason" >&2
			require_running
		fi
		sleep 0.2
	done
}

require_running() {
	local node
	for node in haproxy meta-1 meta-2 meta-3 data-1 data-2 data-3 ${more:-}; do
		if [ "$(docker inspect -f '{{.State.Status}}' "$(container "$node")")" != running ]; then
			compose logs --tail=5 "$node" >&2
			echo "$0: $node doesn't start" >&2
			exit 1
		fi
	done
}

# start starts all services, and returns once the data nodes take writes and HAProxy reaches them.
start() {
	local node more
	compose up -d
	containers=$(compose ps -q | xargs docker inspect -f '{{index .Config.Labels "com.docker.compose.service"}} {{.Name}} {{.State.Status}}')
	# Nodes that a profile has added get the same image and volumes. A stopped one may have been removed, and would rejoin.
	more=$(awk '$1 ~ /^data-[4-7]$/ && $3 != "exited" { print $1 }' <<<"$containers")
	# shellcheck disable=SC2086
	[ -z "$more" ] || compose up -d --no-deps $more
	for node in data-1 data-2 data-3 $more; do
		await "$node" health data --writes
	done
	await meta-1 health data --resp-addr haproxy:6379
}
