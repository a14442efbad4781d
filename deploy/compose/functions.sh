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

# build_images builds Atoll's image from this checkout, unless ATOLL_IMAGE names another one. If HAProxy's image is missing
# and this machine has the program, it makes the image from that, so that no registry is needed.
build_images() {
	local config haproxy program context
	config=$(compose config)
	[ "$(image meta-1)" != atoll:dev ] || ../image atoll:dev >/dev/null
	haproxy=$(image haproxy)
	program=$(PATH=$PATH:/usr/sbin command -v haproxy || true)
	if [ "$(uname)" != Linux ] || [ -z "$program" ] || docker image inspect "$haproxy" >/dev/null 2>&1; then
		return
	fi
	if [[ $haproxy == haproxy:* ]]; then # Leave the official image's name alone.
		haproxy=atoll-haproxy:local
		printf '\nHAPROXY_IMAGE=%s\n' "$haproxy" >>.env
	fi
	echo "Making the image $haproxy from $program." >&2
	context=$(mktemp -d)
	chmod 755 "$context"
	ldd "$program" | grep -o '/[^ ]*' | xargs -I{} install -D {} "$context{}"
	install -D "$program" "$context/usr/local/sbin/haproxy"
	tar -C "$context" -c . | docker import -c 'USER 65534' - "$haproxy" >/dev/null
	rm -rf "$context"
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
	for node in haproxy meta-1 meta-2 meta-3 data-1 data-2 data-3; do
		if [ "$(docker inspect -f '{{.State.Status}}' "$(container "$node")")" != running ]; then
			compose logs --tail=5 "$node" >&2
			echo "$0: $node doesn't start" >&2
			exit 1
		fi
	done
}

# start starts all services, and returns once the data nodes take writes and HAProxy reaches them.
start() {
	local node
	compose up -d
	containers=$(compose ps -q | xargs docker inspect -f '{{index .Config.Labels "com.docker.compose.service"}} {{.Name}}')
	for node in data-1 data-2 data-3; do
		await "$node" health data --writes
	done
	await meta-1 health data --resp-addr haproxy:6379
}
