# Starts groups of three nodes on this machine, and stops them when the script ends.
# Sourced by three-nodes and three-shards, which set `binary` and `first`.
# shellcheck shell=bash

# The HTTP port of the node with the first client port, or 0 for none.
first_http=${FIRST_HTTP_PORT:-$((first + 1000))}

# A variable and not an argument, because older releases refuse an option that they do not know.
export HOLDFAST_COMPATIBILITY=${HOLDFAST_COMPATIBILITY:-8}

pids=()
stop_nodes() {
    trap - INT TERM
    for pid in "${pids[@]}"; do
        kill -TERM "$pid" 2>/dev/null || true
    done
    pids=()
    wait
}
trap stop_nodes INT TERM EXIT

# Starts node NODE (1 to 3) of the group whose client ports begin at FIRST_PORT. Its data directory
# is PREFIX followed by NODE, and its log and pid file are beside that.
start_node() { # PREFIX FIRST_PORT NODE [OPTION...]
    local path=$1$3 first_port=$2 node=$3 member cluster=
    shift 3
    for member in 1 2 3; do
        cluster+="$member=127.0.0.1:$((first_port + member - 1)) "
    done
    local port=$((first_port + node - 1))
    mkdir -p "$path"
    "$binary" --port "$port" --http-port "$((first_http ? first_http + port - first : 0))" --bind 127.0.0.1 --dir "$path" \
        --node-id "$node" --cluster "$cluster" --pidfile "$path.pid" "$@" >>"$path.log" 2>&1 &
    pids+=("$!")
}

announce_status_page() {
    ((first_http == 0)) || echo "status page: http://127.0.0.1:$first_http/"
}
