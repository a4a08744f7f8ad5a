# One group's members and pods. Node N runs in the pod $group-(N - 1).
replicas_max=5
declare -A uid is_outdated is_ready is_down last_voters

settle_group() { # NUMBER
    local id
    select_group "$1"
    read_stateful_set || return
    waiting="the StatefulSet $group is not of this release"
    [[ $(field 3 holdfast.checksum) == "$CHECKSUM" ]] || return
    waiting="the StatefulSet $group has $replicas replicas, not $REPLICAS"
    ((replicas == ${REPLICAS:-replicas})) || return
    waiting="Kubernetes has not seen the new StatefulSet $group"
    [[ $revision ]] || return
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

# Empty volumes may be new or lost. So a ConfigMap, which belongs to no release, records that the group has had a cluster.
initialize_group() { # NUMBER
    local reply
    select_group "$1"
    api GET "$config_maps/$group-initialized" && return
    ((status == 404)) || return
    if ! read_members; then
        reply=$(redis 1 raft init)
        waiting="RAFT INIT in $group: $reply"
        [[ $reply == OK || $reply == *'this node is in cluster'* ]] || return
    fi
    api POST "$config_maps" "{\"metadata\": {\"name\": \"$group-initialized\"}}" && did "$group is initialized"
}

# Removes the members whose pods the release is about to stop.
shrink_group() { # NUMBER
    select_group "$1"
    read_stateful_set || return
    ((replicas > REPLICAS)) || return 0
    observe_pods && read_members && remove_surplus
}

select_group() { # NUMBER
    group=$(group_name "$1")
    voters=${last_voters[$group]:-}
}

# Sets `replicas`, the ids of the wanted members in `nodes`, and `revision` if the status is current.
read_stateful_set() {
    replicas=0 revision=
    api GET "$stateful_sets/$group" || { ((status == 404)); return; }
    replicas=$(field 2 replicas | head -n 1)
    nodes=$(seq "${VOTERS:-$replicas}")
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
# Fails with `is_too_old` set if this release cannot join the group, so that no step changes it.
read_members() {
    local id info refusal= is_empty=
    is_too_old=
    for id in $(seq $replicas_max); do
        info=$(redis "$id" info raft)
        [[ $info != *NOAUTH* ]] || refusal="the nodes refuse the Secret's password"
        [[ $info != *raft_last_log_index:-1* ]] || is_empty=${is_empty:-yes}
        [[ $info != *raft_last_log_index:[0-9]* ]] || is_empty=no
        [[ $info == *raft_phase:leading* ]] || continue
        check_format_level "$info" || { is_too_old=yes; return 1; }
        leader=$id
        voters=$(sed -n 's/^raft_voters://p' <<<"$info" | tr , ' ')
        last_voters[$group]=$voters
        learners=$(sed -n 's/^raft_learners://p' <<<"$info" | tr , ' ')
        repairing=$(sed -n 's/^self_repair_running://p' <<<"$info" | tr , ' ')
        return 0
    done
    waiting=${refusal:-no node of $group leads}
    [[ $refusal || $is_empty != yes ]] || waiting+=", and its volumes are empty: see docs/kubernetes.md#all-volumes-lost"
    return 1
}

# A node refuses to start beside older releases below format level 9, so each replaced pod would be a lost vote.
# A leader that supports level 10 is no older release. Release 0.1.0 has neither field.
check_format_level() { # INFO
    local level level_max
    level=$(sed -n 's/^raft_format_level://p' <<<"$1")
    level_max=$(sed -n 's/^raft_format_level_max://p' <<<"$1")
    ((level >= 9 || level_max >= 10)) && return
    waiting="$group is at format level ${level:-1}, and cannot be upgraded pod by pod: stop all nodes first,"
    waiting+=" or go through 0.8.0 and RAFT UPGRADE; see docs/kubernetes.md#from-a-format-level-below-9"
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
            # This member was removed, and is wanted again before its pod has gone.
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
        ((id > ${VOTERS:-replicas} && id <= replicas_max)) || continue
        waiting="node $id is a member, but $group has only $replicas replicas: restore them, or set VOTERS to remove it"
        [[ $VOTERS ]] || return
        are_ready_except none || return
        api DELETE "$claims/data-$(pod "$id")" || ((status == 404)) || return
        raft remove "$id"
        return 1
    done
}

raft() { # ARGUMENT...
    local reply
    reply=$(redis "$leader" raft "$@")
    waiting="RAFT $* in $group: $reply"
    [[ $reply == OK ]] && did "$waiting"
}

group_name() { (($1 == 1)) && echo "$NAME" || echo "$NAME-shard$1"; }
pod() { echo "$group-$(($1 - 1))"; }
host() { echo "$(pod "$1").$group-peers.$NAMESPACE.svc"; }
