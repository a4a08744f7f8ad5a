# Starts groups of three nodes on this machine, and stops them when the script ends.
# Sourced by three-nodes and three-shards, which set `binary`, `first` and `dir`.
# shellcheck shell=bash

# The HTTP port of the node with the first client port, or 0 for none.
first_http=${FIRST_HTTP_PORT:-$((first + 1000))}

pids=()
paths=()
ports=()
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
# is PREFIX followed by NODE. Beside that are its log, its pid file and a script that starts it again.
start_node() { # PREFIX FIRST_PORT NODE [OPTION...]
    local path=$1$3 first_port=$2 node=$3 member cluster=
    shift 3
    for member in 1 2 3; do
        cluster+="$member=127.0.0.1:$((first_port + member - 1)) "
    done
    local port=$((first_port + node - 1))
    local command=("$binary" --port "$port" --http-port "$((first_http ? first_http + port - first : 0))" --bind 127.0.0.1
        --dir "$path" --node-id "$node" --cluster "$cluster" --pidfile "$path.pid" "$@")
    mkdir -p "$path"
    {
        printf '#!/usr/bin/env bash\ncd %q || exit\nexec' "$PWD"
        printf ' %q' "${command[@]}"
        printf ' >>%q 2>&1\n' "$path.log"
    } >"$path.start"
    chmod +x "$path.start"
    # The script above lacks this, so a node that it restarts creates no cluster.
    HOLDFAST_INIT=yes "${command[@]}" >>"$path.log" 2>&1 &
    pids+=("$!") paths+=("$path") ports+=("$port")
}

# Prints a node's reply to a command, as RESP.
ask() { # PORT WORD...
    exec 3<>"/dev/tcp/127.0.0.1/$1" && printf '%s\r\nQUIT\r\n' "${*:2}" >&3 && tr -d '\r' <&3
}

# Waits until each node answers COMMAND. There is no time limit, because a load can take long. Ends
# the script if a node fails, and returns 1 if someone has stopped one.
await_nodes() { # COMMAND
    local at is_slow=
    for at in "${!paths[@]}"; do
        until serves "$at" "$1"; do
            sleep 0.1
            ((${#pids[@]} > 0)) || exit 1
            check_nodes || return 1
            if ((SECONDS >= 15)) && [[ -z $is_slow ]]; then
                echo "still waiting for the nodes; see the logs in $dir" >&2
                is_slow=yes
            fi
        done
    done
}

# Another server may have the port. A node writes its pid file once it has the port itself.
serves() { # INDEX COMMAND
    [[ $(cat "${paths[$1]}.pid" 2>/dev/null) == "${pids[$1]:-none}" &&
        $(ask "${ports[$1]}" "$2" 2>/dev/null) =~ ^([+:]|-NOAUTH) ]]
}

check_nodes() {
    local at status
    for at in "${!pids[@]}"; do
        kill -0 "${pids[at]}" 2>/dev/null && continue
        wait "${pids[at]}" && status=0 || status=$?
        # A clean exit, SIGKILL or SIGTERM.
        if [[ $status =~ ^(0|137|143)$ ]]; then
            echo "${paths[at]} was stopped before all nodes served" >&2
            return 1
        fi
        echo "${paths[at]} has not started; ${paths[at]}.log ends with:" >&2
        tail -n 3 "${paths[at]}.log" >&2
        exit 1
    done
}

announce_restart() {
    printf 'to restart a node that has ended, run its script, such as %q\n' "${paths[0]}.start"
}

announce_status_page() {
    ((first_http == 0)) || echo "status page: http://127.0.0.1:$first_http/"
}
