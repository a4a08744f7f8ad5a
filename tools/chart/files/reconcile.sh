# The chart's hook. It makes the running cluster match the release, and ends when it does.
#
# PHASE=before removes the members above REPLICAS, while their pods still run.
# PHASE=after adds and promotes the missing members, and replaces the outdated pods one at a time.
#
# Each round observes the pods and the nodes anew and takes at most one step, so it may be interrupted
# anywhere. Node N runs in the pod $NAME-(N - 1). TLS_FLAGS is empty without TLS.
set -uo pipefail
trap 'exit 1' TERM
idle_seconds_max=1800
# Members must not be removed long after Helm has reported a failure.
[[ $PHASE != before ]] || idle_seconds_max=60
replicas_max=5
account=/var/run/secrets/kubernetes.io/serviceaccount
pods=api/v1/namespaces/$NAMESPACE/pods
claims=api/v1/namespaces/$NAMESPACE/persistentvolumeclaims
REDISCLI_AUTH=$(tr -d '\r' </run/secrets/holdfast/password)
export REDISCLI_AUTH
nodes=$(seq "$REPLICAS")
declare -A uid is_outdated is_ready is_down
voters=

main() {
    local shown=
    until "$PHASE"; do
        [[ $waiting == "$shown" ]] || echo "waiting: $waiting"
        shown=$waiting
        if ((SECONDS > idle_seconds_max)); then
            echo "no progress for $idle_seconds_max s" >&2
            exit 1
        fi
        sleep 1
    done
    echo "done"
}

# This and `after` succeed when nothing is left to do, and otherwise give the reason in `waiting`.
before() {
    read_stateful_set || return
    ((replicas > REPLICAS)) || return 0
    observe_pods && read_members && remove_surplus
}

after() {
    local id
    read_stateful_set || return
    waiting="the StatefulSet has $replicas replicas, not $REPLICAS"
    ((replicas == REPLICAS)) || return
    waiting="the controller has not seen the new StatefulSet"
    [[ $revision ]] || return
    [[ $voters ]] || read_members
    observe_pods && replace_down_pods && read_members && add_missing && remove_surplus || return
    # The leader goes last, so that it changes only once.
    for id in ${nodes/$leader/} $leader; do
        if [[ ${is_outdated[$id]} ]] && are_ready_except "$id"; then
            evict "$id"
            return 1
        fi
    done
    are_ready_except none
}

# Sets `replicas`, and `revision` if the status is current.
read_stateful_set() {
    replicas=0 revision=
    api GET "apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$NAME" || { ((status == 404)); return; }
    replicas=$(field 2 replicas | head -n 1)
    [[ $(field 2 generation) != "$(field 2 observedGeneration)" ]] || revision=$(field 2 updateRevision)
}

# A pod's status and the disruption budget can be stale, so a node counts as ready only if it says so too.
observe_pods() {
    local id probed
    for id in $nodes; do
        uid[$id]= is_outdated[$id]= is_ready[$id]= is_down[$id]=
        api GET "$pods/$(pod "$id")" || ((status == 404)) || return
        ((status == 200)) && [[ -z $(field 2 deletionTimestamp) ]] || continue
        uid[$id]=$(field 2 uid)
        [[ $(field 3 controller-revision-hash) == "$revision" ]] || is_outdated[$id]=yes
        probed=$(probe "$id")
        if tr -d ' \n' <<<"$answer" | grep '"type":"Ready",[^}]*"status":"True"' >/dev/null; then
            [[ $probed != 200 ]] || is_ready[$id]=yes
        elif [[ $probed == 000 ]]; then
            is_down[$id]=yes
        fi
    done
}

are_ready_except() { # ID
    local id unready=
    for id in $nodes; do
        [[ $id == "$1" || ${is_ready[$id]} ]] || unready+=" $(pod "$id")"
    done
    waiting="not ready:$unready"
    [[ -z $unready ]]
}

# A pod in which no node runs has no vote to lose. This is how an upgrade corrects a release that never started.
# While a pod of the new revision is down too, or is a voter and not ready, that revision may be the broken one,
# so the old pods stay. `voters` is from the last leader that this run has seen.
replace_down_pods() {
    local id
    for id in $nodes; do
        [[ ${uid[$id]} && (${is_outdated[$id]} || -z ${is_down[$id]}) ]] || return 0
        [[ ${is_outdated[$id]} || ${is_ready[$id]} || " $voters " != *" $id "* ]] || return 0
    done
    for id in $nodes; do
        [[ ${is_down[$id]} ]] || continue
        delete_pod "$id"
        return 1
    done
}

# The uid protects a pod that has replaced this one meanwhile.
delete_pod() { # ID
    api DELETE "$pods/$(pod "$1")" "{\"preconditions\": {\"uid\": \"${uid[$1]}\"}}" && did "deleted $(pod "$1")"
}

evict() { # ID
    api POST "$pods/$(pod "$1")/eviction" "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\",
        \"metadata\": {\"name\": \"$(pod "$1")\"}, \"deleteOptions\": {\"preconditions\": {\"uid\": \"${uid[$1]}\"}}}" &&
        did "evicted $(pod "$1")"
}

# Sets `leader`, `voters`, `learners` and `repairing`, as the leader knows them.
read_members() {
    local id info refusal=
    for id in $(seq $replicas_max); do
        info=$(redis "$id" info raft)
        [[ $info != *NOAUTH* ]] || refusal="the nodes refuse the Secret's password"
        [[ $info == *raft_phase:leading* ]] || continue
        leader=$id
        voters=$(sed -n 's/^raft_voters://p' <<<"$info" | tr , ' ')
        learners=$(sed -n 's/^raft_learners://p' <<<"$info" | tr , ' ')
        repairing=$(sed -n 's/^self_repair_running://p' <<<"$info" | tr , ' ')
        return 0
    done
    waiting=${refusal:-no node leads}
    return 1
}

# A new node that does not run yet must not keep the others waiting.
add_missing() {
    local id result=0
    for id in $nodes; do
        [[ " $voters " != *" $id "* ]] || continue
        result=1
        if [[ " $repairing " == *" $id "* ]]; then
            waiting="$(pod "$id") is being repaired"
        elif [[ " $learners " == *" $id "* ]]; then
            raft promote "$id" && break
        elif [[ ${uid[$id]} ]] && api GET "$claims/data-$(pod "$id")" && [[ $(field 2 deletionTimestamp) ]]; then
            # An upgrade removed this member, and failed before its pod went.
            delete_pod "$id" && break
        else
            raft add "$id" "$(host "$id"):6379" && break
        fi
    done
    return $result
}

# A removed member's directory could never join again, so its claim is deleted, and goes with its pod.
# The claim is first, because nothing tells a removed member's claim from one with another cluster's data.
# A node under repair may be no member just now, and would block all later repairs.
remove_surplus() {
    local id
    for id in $repairing $learners $voters; do
        ((id > REPLICAS && id <= replicas_max)) || continue
        are_ready_except none || return
        api DELETE "$claims/data-$(pod "$id")" || ((status == 404)) || return
        raft remove "$id"
        return 1
    done
}

did() { echo "$1"; waiting="the last step"; SECONDS=0; }
pod() { echo "$NAME-$(($1 - 1))"; }
host() { echo "$(pod "$1").$NAME-peers.$NAMESPACE.svc"; }

# Prints the HTTP status, or 000. Like the kubelet's probes, it sends no secret and verifies no certificate.
probe() { # ID
    curl --silent --insecure --noproxy '*' --max-time 5 --output /dev/null --write-out '%{http_code}' \
        "http${TLS_FLAGS:+s}://$(host "$1"):7379/ready?voter"
}

redis() { # ID COMMAND...
    timeout 10 redis-cli -h "$(host "$1")" ${TLS_FLAGS:+--tls} $TLS_FLAGS "${@:2}" 2>&1 | tr -d '\r'
}

raft() { # ARGUMENT...
    local reply
    reply=$(redis "$leader" raft "$@")
    waiting="RAFT $*: $reply"
    [[ $reply == OK ]] && did "$waiting"
}

# Sets `answer` and `status`, and succeeds with a status of 2xx.
api() { # METHOD PATH [BODY]
    local server=$KUBERNETES_SERVICE_HOST
    [[ $server != *:* ]] || server=[$server]
    answer=$(echo "Authorization: Bearer $(<$account/token)" |
        curl --silent --show-error --noproxy '*' --max-time 30 --cacert $account/ca.crt --header @- --request "$1" \
            --header 'Content-Type: application/json' ${3:+--data "$3"} --write-out '%{http_code}' \
            "https://$server:$KUBERNETES_SERVICE_PORT/$2?pretty=true" 2>&1)
    status=$((10#${answer: -3}))
    ((status / 100 == 2)) && return
    waiting="$1 $2: $(field 1 message | grep . || echo "$answer")"
    return 1
}

# The image has no JSON parser, but the API server prints one field a line, indented by its depth.
field() { # DEPTH NAME
    sed -n "s/^ \{$(($1 * 2))\}\"$2\": //p" <<<"$answer" | sed 's/,$//; s/^"//; s/"$//'
}

main
