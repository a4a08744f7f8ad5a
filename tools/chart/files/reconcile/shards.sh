# Joins the groups into one deployment, and drains them. The first group is never drained.
# A group's number is not its shard id, because a group gets a new id each time it joins.
draining=$(seq $((ACTIVE_SHARDS + 1)) "$SHARDS")
slots_seen=

settle_shards() {
    read_shards "$ACTIVE_SHARDS" && add_shards && drain_shards && is_stable && rebalance
}

# Compares the deployment with the first COUNT groups. Sets `unjoined` to the addresses of those that are not in it,
# `others` to the ids of its further shards, and `report` to its SHARD STATUS.
read_shards() { # COUNT
    local number slots
    select_group 1
    read_members || return
    report=$(redis "$leader" --json shard status)
    waiting="SHARD STATUS: $report"
    [[ $report == '{"deployment":'*'}' || $report == *'cluster mode is off'* ]] || return
    slots=$(grep -o '"slots":\[[^]]*' <<<"$report")
    [[ $slots == "$slots_seen" ]] || slots_seen=$slots SECONDS=0
    others=$(grep -oP '"shard":\K\d+(?=,"state":"(?!retired))' <<<"$report") unjoined=
    for number in $(seq "$1"); do
        read_shard_id "$number" || return
        if [[ $shard_id ]]; then
            others=$(sed "/^$shard_id\$/d" <<<"$others")
        elif ((number > 1)); then
            unjoined+=" $(host "$leader"):6379:16379"
        fi
    done
}

# Sets `shard_id`, which is empty unless the group is one of the `others`.
read_shard_id() { # NUMBER
    local info
    select_group "$1"
    read_members || return
    info=$(redis "$leader" info cluster)
    waiting="$(pod "$leader"): $info"
    [[ $info == *cluster_enabled:* ]] || return
    shard_id=$(sed -n 's/^shard_id://p' <<<"$info" | grep -Fx "$others")
    [[ $report == "{\"deployment\":\"$(sed -n 's/^shard_deployment://p' <<<"$info")\""* ]] || shard_id=
}

# Shards that were restored at new addresses do not know each other, and no pod is ready until they do.
# A fenced shard only records the addresses. It refuses a group that has not been restored.
introduce_shards() {
    local number reason=$waiting
    for number in $(seq 2 "$SHARDS"); do
        select_group 1
        read_members && [[ $(redis "$leader" info cluster) == *shard_fenced:1* ]] || break
        select_group "$number"
        read_members && shard add "$(host "$leader"):6379:16379" norebalance
        reason+="; $waiting"
    done
    waiting=$reason
}

# Strict mode shuts plain clients out, so it is turned on only when the first group asks for it.
add_shards() {
    [[ $unjoined ]] || return 0
    shard add $unjoined
    case $waiting in
        *'run SHARD INIT'*) shard init ;;
        *'run SHARD MODE STRICT'*) shard mode strict ;;
    esac
    return 1
}

# These groups get their repairs, but are not waited for, because one may never have started.
drain_shards() {
    local number
    [[ $others ]] || { forget_drained_groups; return; }
    for number in $draining; do
        settle_group "$number"
    done
    for number in $draining; do
        is_stable || return
        read_shard_id "$number" && [[ $shard_id ]] || continue
        shard remove "$shard_id"
        return 1
    done
    has_no_other_shards
}

# They have no keys to lose, and may come back with new volumes.
forget_drained_groups() {
    local number
    for number in $draining; do
        api DELETE "$config_maps/$(group_name "$number")-initialized" || ((status == 404)) || return
    done
}

has_no_other_shards() {
    waiting="shard ${others//$'\n'/, } is not drained: keep the former value of shards, and set drainTo.shards first"
    [[ -z $others ]]
}

is_stable() {
    waiting="the shards are not stable: $(grep -oP '\],\K"state":"\w+"|"note":"[^"]+"|"warnings":\[.+\]' <<<"$report" | paste -sd ' ')"
    [[ $report == *'],"state":"stable"'* || $report == *'cluster mode is off'* ]]
}

# Finishes what SHARD ADD has begun. Any other uneven spread is the operator's choice.
rebalance() {
    local first_plan_failed='"plans":\[\{[^}]*"kind":"rebalance","state":"failed"'
    [[ $report == *'"state":"active","slots":0,'* || $report =~ $first_plan_failed ]] || return 0
    shard rebalance
    return 1
}

# Only slots that move count as progress, because a plan can fail again and again.
shard() { # ARGUMENT...
    select_group 1
    read_members && waiting="SHARD $*: $(redis "$leader" shard "$@" | paste -sd ' ')"
}
