# The reconciler makes the running nodes match the release. The files of this folder form one script.
#
# Each round observes the pods and the nodes anew, and works on the first thing that differs, so it may be interrupted
# anywhere. A step succeeds when it has nothing left to do, and otherwise gives the reason in `waiting`.
#
# PHASE=always   is the Deployment. It runs `settle` for ever, and is ready while that succeeds.
# PHASE=after    is Helm's last hook. It runs `settle` until that succeeds.
# PHASE=init     is a Job beside the hooks. It runs `initialize`, because `helm --wait` runs no hook before the pods are ready.
# PHASE=before   is Helm's first hook. It runs `prepare`, so that Helm stops no pod that is still needed.
#
# SHARDS groups have REPLICAS pods each. The first ACTIVE_SHARDS groups are to own the slots, and the first VOTERS
# nodes of each are to be its members. The manifest leaves REPLICAS and VOTERS empty, because its user edits the StatefulSet.
# All its pods are then to be members, and no member is removed.
set -uo pipefail
trap 'exit 1' TERM
shown=

main() {
    case $PHASE in
        always) keep_settled ;;
        after) repeat settle 1800 ;;
        init) repeat initialize 1800 ;;
        # Members must not be removed long after Helm has reported a failure.
        before) repeat prepare 60 ;;
    esac
}

keep_settled() {
    while true; do
        if fill_metrics_secret && settle; then
            touch /tmp/settled
            show "done"
            sleep 10 &
        else
            rm -f /tmp/settled
            show "waiting: $waiting"
            sleep 1 &
        fi
        wait $!
    done
}

repeat() { # STEP IDLE_SECONDS_MAX
    until "$1"; do
        show "waiting: $waiting"
        if ((SECONDS > $2)); then
            echo "no progress for $2 s" >&2
            exit 1
        fi
        sleep 1
    done
    show "done"
}

# One group at a time, so that a broken release costs one pod in all.
settle() {
    local number uninitialized=
    no_group_is_too_old || return
    # A group may need its pods replaced before it can be initialized.
    initialize || uninitialized=$waiting
    for number in $(seq "$ACTIVE_SHARDS"); do
        settle_group "$number" || { introduce_shards; return 1; }
    done
    waiting=$uninitialized
    [[ -z $uninitialized ]] || return
    if ((SHARDS == 1)); then
        # The chart leaves cluster mode to the operator of a release that never had a second group.
        api GET "$claims/data-$(group_name 2)-0" || { ((status == 404)); return; }
    fi
    settle_shards
}

initialize() {
    local number reason=
    for number in $(seq "$ACTIVE_SHARDS"); do
        initialize_group "$number" || reason=$waiting
    done
    waiting=$reason
    [[ -z $reason ]]
}

prepare() {
    local number
    no_group_is_too_old && end_earlier_hook || return
    if api GET "$stateful_sets/$(group_name $((SHARDS + 1)))"; then
        read_shards "$SHARDS" && has_no_other_shards && is_stable || return
    else
        ((status == 404)) || return
    fi
    for number in $(seq "$SHARDS"); do
        shrink_group "$number" || return
    done
}

# A group without a leader passes, because the release may be what repairs it.
no_group_is_too_old() {
    local number
    for number in $(seq "$SHARDS"); do
        select_group "$number"
        read_members || [[ -z $is_too_old ]] || return
    done
}

# The last hook of an interrupted upgrade would add the members that this one removes.
end_earlier_hook() {
    waiting="the job $NAME-reconcile to end"
    api DELETE "apis/batch/v1/namespaces/$NAMESPACE/jobs/$NAME-reconcile" '{"propagationPolicy": "Foreground"}'
    ((status == 404))
}

# A password in the rendered Secret would differ at each rendering.
fill_metrics_secret() {
    local secret=api/v1/namespaces/$NAMESPACE/secrets/$METRICS_SECRET password
    [[ $METRICS_SECRET ]] || return 0
    api GET "$secret" || return
    [[ -z $(field 2 password) ]] || return 0
    printf -v password %08x $SRANDOM $SRANDOM $SRANDOM $SRANDOM $SRANDOM
    api PATCH "$secret" "{\"metadata\": {\"resourceVersion\": \"$(field 2 resourceVersion)\"},
        \"stringData\": {\"password\": \"$password\"}}" && did "put a password into $METRICS_SECRET"
}

did() { show "$1"; waiting="the last step"; SECONDS=0; }
show() { [[ $1 == "$shown" ]] || echo "$1"; shown=$1; }
