# Starts groups of three nodes on this machine, and stops them when the script ends.
# Sourced by three-nodes and three-shards, which set `binary`.
# shellcheck shell=bash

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
    mkdir -p "$path"
    "$binary" --port "$((first_port + node - 1))" --bind 127.0.0.1 --dir "$path" \
        --node-id "$node" --cluster "$cluster" --pidfile "$path.pid" "$@" >>"$path.log" 2>&1 &
    pids+=("$!")
}
