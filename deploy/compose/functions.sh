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

# settings SERVICE prints a service's part of $config, the output of `compose config`, which has the environment and .env
# applied.
settings() {
	awk -v service="  $1:" '/^ ? ?[^ ]/ { inside = ($0 == service) } inside' <<<"$config"
}

image() {
	settings "$1" | awk '$1 == "image:" { print $2 }'
}

# set_variable NAME VALUE adds a variable to .env, where later compose commands find it too.
set_variable() {
	[ "$(grep -s "^$1=" .env | tail -n 1)" = "$1=$2" ] || printf '\n%s=%s\n' "$1" "$2" >>.env
}

# check_ports exits if another program listens on a port that the cluster publishes. Compose would notice that only after
# it has started some of the containers.
check_ports() {
	local own pair service port taken=
	own=$(for id in $(compose ps -q); do docker port "$id"; done)
	for pair in haproxy=HAPROXY_PORT meta-1=ATOLL_HTTP_PORT data-1=ATOLL_RESP_PORT_1 data-2=ATOLL_RESP_PORT_2 data-3=ATOLL_RESP_PORT_3; do
		service=${pair%=*}
		# docker-compose 1.29 prints "- 127.0.0.1:PORT:6379/tcp", and compose v2 "published: PORT".
		port=$(settings "$service" | sed -nE 's/^ *(- 127\.0\.0\.1:|(- )?published: "?)([0-9]+).*/\3/p' | head -n 1)
		if ! grep -q ":$port\$" <<<"$own" && (: <>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then
			echo "$0: port $port of $service is in use: stop the program that listens there, or set ${pair#*=} in $PWD/.env" >&2
			taken=1
		fi
	done
	[ -z "$taken" ] || exit 1
}

# install_key NAME VARIABLE copies the file keys/NAME, if it exists, to the volume "secrets". Mounting it wouldn't do,
# because the containers' user can't read a file that only its owner can.
install_key() {
	local copy
	if settings data-1 | grep -qE "^ *ATOLL_$2: ['\"]?[^'\" ]"; then
		if [ -e "keys/$1" ]; then
			echo "$0: ATOLL_$2 would override $PWD/keys/$1: remove the variable from .env and the environment" >&2
			exit 1
		fi
		echo "Warning: docker inspect shows ATOLL_$2. Move its value to the file $PWD/keys/$1." >&2
	fi
	[ -e "keys/$1" ] || return 0
	compose up --no-start secrets
	copy=$(mktemp -d)
	install -m 644 "keys/$1" "$copy"
	docker cp "$copy/$1" "$(compose ps -a -q secrets):/data/" >/dev/null
	rm -r "$copy"
	set_variable "CONTAINER_$2_FILE" "/secrets/$1"
}

# prepare does what must be done before any node starts.
prepare() {
	config=$(compose config)
	check_ports
	build_images
	set_variable HOST_GID "$(id -g)"
	install_key backup-key BACKUP_KEY
	install_key backup-secret-key BACKUP_SECRET_KEY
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
	local haproxy own=atoll-haproxy:local
	[ "$(image meta-1)" != atoll:dev ] || ../image atoll:dev >/dev/null
	haproxy=$(image haproxy)
	if [[ $haproxy != haproxy:2.6 && $haproxy != "$own" ]] || [ "$(uname)" != Linux ] || docker image inspect "$haproxy" >/dev/null 2>&1 ||
		! PATH=$PATH:/usr/sbin haproxy -c -q -f haproxy.cfg 2>/dev/null; then
		return
	fi
	echo "Making the image $own from this machine's HAProxy." >&2
	haproxy_image "$own"
	[ "$haproxy" = "$own" ] || set_variable HAPROXY_IMAGE "$own"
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

# start starts all services, and returns once the data nodes take writes, and HAProxy reaches them and the admin API.
start() {
	local node more
	compose up -d
	containers=$(compose ps -q | xargs docker inspect -f '{{index .Config.Labels "com.docker.compose.service"}} {{.Name}} {{.State.Status}}')
	# Nodes that a profile has added get the same image and volumes. A stopped one may have been removed, and would rejoin.
	more=$(awk '$1 ~ /^(data-[4-7]|west-.*)$/ && $3 != "exited" { print $1 }' <<<"$containers")
	# shellcheck disable=SC2086
	[ -z "$more" ] || compose up -d --no-deps $more
	for node in data-1 data-2 data-3 $more; do
		[[ $node != *data-* ]] || await "$node" health data --writes
	done
	await meta-1 health server --resp-addr haproxy:6379 --http-addr haproxy:6379
}
