# A cluster of three nodes. It needs Kubernetes 1.29 or later, a Secret `holdfast` with the keys
# `cluster-secret` and `password`, and the image in a registry of yours. The backup and the journal archive
# are idle until the Secrets `holdfast-backup` and `holdfast-journal` exist. The Deployment
# `holdfast-controller` replaces outdated pods and changes the members. See docs/kubernetes.md#without-helm.
#
# Generated from tools/chart by tools/container/generate-manifest.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app.kubernetes.io/name: holdfast}}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: holdfast-controller
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: holdfast-controller
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: ["holdfast-shard2","holdfast"]}
  - {apiGroups: [""], resources: [pods], verbs: [get, delete], resourceNames: ["holdfast-0","holdfast-1","holdfast-2","holdfast-3","holdfast-4"]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: ["holdfast-0","holdfast-1","holdfast-2","holdfast-3","holdfast-4"]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, delete], resourceNames: ["data-holdfast-3","data-holdfast-4"]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get], resourceNames: [data-holdfast-shard2-0]}
  - {apiGroups: [""], resources: [configmaps], verbs: [get, delete], resourceNames: ["holdfast-initialized"]}
  # Kubernetes cannot limit this one to names.
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: holdfast-controller
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: holdfast-controller}
subjects:
  - {kind: ServiceAccount, name: holdfast-controller}
---
# For clients. Any ready node serves every command, so they get one in their own zone.
apiVersion: v1
kind: Service
metadata:
  name: holdfast
  annotations:
    service.kubernetes.io/topology-mode: Auto
spec:
  selector:
    app.kubernetes.io/name: holdfast
  ports:
    # Here only the leader calls itself a master, as Sentinel clients and role checks expect.
    - {name: redis, port: 6379, targetPort: redis}
    # Here every node does. Some client libraries send no write to any other server.
    - {name: balancer, port: 6378, targetPort: balancer}
---
# Gives each pod its DNS name.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-peers
spec:
  clusterIP: None
  # No node is ready before it has found a quorum.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: holdfast
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: http, port: 7379, targetPort: http}
    - {name: peer, port: 16379, targetPort: peer}
---
# Each change of the values replaces this pod, so its rollout ends when the nodes match the release.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: holdfast-controller
spec:
  replicas: 1
  strategy:
    type: Recreate
  progressDeadlineSeconds: 1800
  selector: {matchLabels: {app.kubernetes.io/name: holdfast-reconcile}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: holdfast-reconcile
    spec:
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      restartPolicy: Always
      serviceAccountName: holdfast-controller
      containers:
        - name: reconcile
          image: "holdfast:0.9.0"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          command:
            - bash
            - -c
            - |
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
                  for number in $$(seq "$ACTIVE_SHARDS"); do
                      settle_group "$number" || { introduce_shards; return 1; }
                  done
                  waiting=$uninitialized
                  [[ -z $uninitialized ]] || return
                  if ((SHARDS == 1)); then
                      # The chart leaves cluster mode to the operator of a release that never had a second group.
                      api GET "$claims/data-$$(group_name 2)-0" || { ((status == 404)); return; }
                  fi
                  settle_shards
              }
              initialize() {
                  local number reason=
                  for number in $$(seq "$ACTIVE_SHARDS"); do
                      initialize_group "$number" || reason=$waiting
                  done
                  waiting=$reason
                  [[ -z $reason ]]
              }
              prepare() {
                  local number
                  no_group_is_too_old && end_earlier_hook || return
                  if api GET "$stateful_sets/$$(group_name $$((SHARDS + 1)))"; then
                      read_shards "$SHARDS" && has_no_other_shards && is_stable || return
                  else
                      ((status == 404)) || return
                  fi
                  for number in $$(seq "$SHARDS"); do
                      shrink_group "$number" || return
                  done
              }
              # A group without a leader passes, because the release may be what repairs it.
              no_group_is_too_old() {
                  local number
                  for number in $$(seq "$SHARDS"); do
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
                  [[ -z $$(field 2 password) ]] || return 0
                  printf -v password %08x $SRANDOM $SRANDOM $SRANDOM $SRANDOM $SRANDOM
                  api PATCH "$secret" "{\"metadata\": {\"resourceVersion\": \"$$(field 2 resourceVersion)\"},
                      \"stringData\": {\"password\": \"$password\"}}" && did "put a password into $METRICS_SECRET"
              }
              did() { show "$1"; waiting="the last step"; SECONDS=0; }
              show() { [[ $1 == "$shown" ]] || echo "$1"; shown=$1; }
              # One group's members and pods. Node N runs in the pod $group-(N - 1).
              replicas_max=5
              declare -A uid is_outdated is_ready is_down last_voters
              settle_group() { # NUMBER
                  local id
                  select_group "$1"
                  read_stateful_set || return
                  waiting="the StatefulSet $group is not of this release"
                  [[ $$(field 3 holdfast.checksum) == "$CHECKSUM" ]] || return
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
                      reply=$$(redis 1 raft init)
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
                  group=$$(group_name "$1")
                  voters=${last_voters[$group]:-}
              }
              # Sets `replicas`, the ids of the wanted members in `nodes`, and `revision` if the status is current.
              read_stateful_set() {
                  replicas=0 revision=
                  api GET "$stateful_sets/$group" || { ((status == 404)); return; }
                  replicas=$$(field 2 replicas | head -n 1)
                  nodes=$$(seq "${VOTERS:-$replicas}")
                  [[ $$(field 2 generation) != "$$(field 2 observedGeneration)" ]] || revision=$$(field 2 updateRevision)
              }
              # A pod's status and the disruption budget can be stale, so a node counts as ready only if it says so too.
              observe_pods() {
                  local id probed
                  for id in $nodes; do
                      uid[$id]= is_outdated[$id]= is_ready[$id]= is_down[$id]=
                      api GET "$pods/$$(pod "$id")" || ((status == 404)) || return
                      ((status == 200)) && [[ -z $$(field 2 deletionTimestamp) ]] || continue
                      uid[$id]=$$(field 2 uid)
                      [[ $$(field 3 controller-revision-hash) == "$revision" ]] || is_outdated[$id]=yes
                      probed=$$(probe "$id")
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
                      [[ $id == "$1" || ${is_ready[$id]} ]] || unready+=" $$(pod "$id")"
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
                  api DELETE "$pods/$$(pod "$1")" "{\"preconditions\": {\"uid\": \"${uid[$1]}\"}}" && did "deleted $$(pod "$1")"
              }
              evict() { # ID
                  api POST "$pods/$$(pod "$1")/eviction" "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\",
                      \"metadata\": {\"name\": \"$$(pod "$1")\"}, \"deleteOptions\": {\"preconditions\": {\"uid\": \"${uid[$1]}\"}}}" &&
                      did "evicted $$(pod "$1")"
              }
              # Sets `leader`, `voters`, `learners` and `repairing`, as the leader knows them.
              # Fails with `is_too_old` set if this release cannot join the group, so that no step changes it.
              read_members() {
                  local id info refusal= is_empty=
                  is_too_old=
                  for id in $$(seq $replicas_max); do
                      info=$$(redis "$id" info raft)
                      [[ $info != *NOAUTH* ]] || refusal="the nodes refuse the Secret's password"
                      [[ $info != *raft_last_log_index:-1* ]] || is_empty=${is_empty:-yes}
                      [[ $info != *raft_last_log_index:[0-9]* ]] || is_empty=no
                      [[ $info == *raft_phase:leading* ]] || continue
                      check_format_level "$info" || { is_too_old=yes; return 1; }
                      leader=$id
                      voters=$$(sed -n 's/^raft_voters://p' <<<"$info" | tr , ' ')
                      last_voters[$group]=$voters
                      learners=$$(sed -n 's/^raft_learners://p' <<<"$info" | tr , ' ')
                      repairing=$$(sed -n 's/^self_repair_running://p' <<<"$info" | tr , ' ')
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
                  level=$$(sed -n 's/^raft_format_level://p' <<<"$1")
                  level_max=$$(sed -n 's/^raft_format_level_max://p' <<<"$1")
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
                          waiting="$$(pod "$id") is being repaired"
                      elif [[ " $learners " == *" $id "* ]]; then
                          raft promote "$id" && break
                      elif [[ ${uid[$id]} ]] && api GET "$claims/data-$$(pod "$id")" && [[ $$(field 2 deletionTimestamp) ]]; then
                          # This member was removed, and is wanted again before its pod has gone.
                          delete_pod "$id" && break
                      else
                          raft add "$id" "$$(host "$id"):6379" && break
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
                      api DELETE "$claims/data-$$(pod "$id")" || ((status == 404)) || return
                      raft remove "$id"
                      return 1
                  done
              }
              raft() { # ARGUMENT...
                  local reply
                  reply=$$(redis "$leader" raft "$@")
                  waiting="RAFT $* in $group: $reply"
                  [[ $reply == OK ]] && did "$waiting"
              }
              group_name() { (($1 == 1)) && echo "$NAME" || echo "$NAME-shard$1"; }
              pod() { echo "$group-$$(($1 - 1))"; }
              host() { echo "$$(pod "$1").$group-peers.$NAMESPACE.svc"; }
              # Joins the groups into one deployment, and drains them. The first group is never drained.
              # A group's number is not its shard id, because a group gets a new id each time it joins.
              draining=$$(seq $$((ACTIVE_SHARDS + 1)) "$SHARDS")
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
                  report=$$(redis "$leader" --json shard status)
                  waiting="SHARD STATUS: $report"
                  [[ $report == '{"deployment":'*'}' || $report == *'cluster mode is off'* ]] || return
                  slots=$$(grep -o '"slots":\[[^]]*' <<<"$report")
                  [[ $slots == "$slots_seen" ]] || slots_seen=$slots SECONDS=0
                  others=$$(grep -oP '"shard":\K\d+(?=,"state":"(?!retired))' <<<"$report") unjoined=
                  for number in $$(seq "$1"); do
                      read_shard_id "$number" || return
                      if [[ $shard_id ]]; then
                          others=$$(sed "/^$shard_id\$/d" <<<"$others")
                      elif ((number > 1)); then
                          unjoined+=" $$(host "$leader"):6379:16379"
                      fi
                  done
              }
              # Sets `shard_id`, which is empty unless the group is one of the `others`.
              read_shard_id() { # NUMBER
                  local info
                  select_group "$1"
                  read_members || return
                  info=$$(redis "$leader" info cluster)
                  waiting="$$(pod "$leader"): $info"
                  [[ $info == *cluster_enabled:* ]] || return
                  shard_id=$$(sed -n 's/^shard_id://p' <<<"$info" | grep -Fx "$others")
                  [[ $report == "{\"deployment\":\"$$(sed -n 's/^shard_deployment://p' <<<"$info")\""* ]] || shard_id=
              }
              # Shards that were restored at new addresses do not know each other, and no pod is ready until they do.
              # A fenced shard only records the addresses. It refuses a group that has not been restored.
              introduce_shards() {
                  local number reason=$waiting
                  for number in $$(seq 2 "$SHARDS"); do
                      select_group 1
                      read_members && [[ $$(redis "$leader" info cluster) == *shard_fenced:1* ]] || break
                      select_group "$number"
                      read_members && shard add "$$(host "$leader"):6379:16379" norebalance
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
                      api DELETE "$config_maps/$$(group_name "$number")-initialized" || ((status == 404)) || return
                  done
              }
              has_no_other_shards() {
                  waiting="shard ${others//$'\n'/, } is not drained: keep the former value of shards, and set drainTo.shards first"
                  [[ -z $others ]]
              }
              is_stable() {
                  waiting="the shards are not stable: $$(grep -oP '\],\K"state":"\w+"|"note":"[^"]+"|"warnings":\[.+\]' <<<"$report" | paste -sd ' ')"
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
                  read_members && waiting="SHARD $*: $$(redis "$leader" shard "$@" | paste -sd ' ')"
              }
              # Requests to the nodes and to the API server. TLS_FLAGS is empty without TLS.
              account=/var/run/secrets/kubernetes.io/serviceaccount
              pods=api/v1/namespaces/$NAMESPACE/pods
              claims=api/v1/namespaces/$NAMESPACE/persistentvolumeclaims
              config_maps=api/v1/namespaces/$NAMESPACE/configmaps
              stateful_sets=apis/apps/v1/namespaces/$NAMESPACE/statefulsets
              # Prints the HTTP status, or 000. Like the kubelet's probes, it sends no secret and verifies no certificate.
              probe() { # ID
                  curl --silent --insecure --noproxy '*' --max-time 5 --output /dev/null --write-out '%{http_code}' \
                      "http${TLS_FLAGS:+s}://$$(host "$1"):7379/ready?voter"
              }
              # The password may change while this runs.
              redis() { # ID COMMAND...
                  REDISCLI_AUTH=$$(tr -d '\r' </run/secrets/holdfast/password) \
                      timeout 10 redis-cli -h "$$(host "$1")" ${TLS_FLAGS:+--tls} $TLS_FLAGS "${@:2}" 2>&1 | tr -d '\r'
              }
              # Sets `answer` and `status`, and succeeds with a status of 2xx.
              api() { # METHOD PATH [BODY]
                  local server=$KUBERNETES_SERVICE_HOST type=json
                  [[ $1 != PATCH ]] || type=merge-patch+json
                  [[ $server != *:* ]] || server=[$server]
                  answer=$$(echo "Authorization: Bearer $$(<$account/token)" |
                      curl --silent --show-error --noproxy '*' --max-time 30 --cacert $account/ca.crt --header @- --request "$1" \
                          --header "Content-Type: application/$type" ${3:+--data "$3"} --write-out '%{http_code}' \
                          "https://$server:$KUBERNETES_SERVICE_PORT/$2?pretty=true" 2>&1)
                  status=$$((10#${answer: -3}))
                  ((status / 100 == 2)) && return
                  waiting="$1 $2: $$(field 1 message | grep . || echo "$answer")"
                  return 1
              }
              # The image has no JSON parser, but the API server prints one field a line, indented by its depth.
              field() { # DEPTH NAME
                  sed -n "s/^ \{$$(($1 * 2))\}\"$2\": //p" <<<"$answer" | sed 's/,$//; s/^"//; s/"$//'
              }
              main
          env:
            - {name: PHASE, value: always}
            - {name: NAME, value: holdfast}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: CHECKSUM, value: "2e09dc9d30c13f75"}
            # Both follow the StatefulSet. Set VOTERS only to remove members: see docs/kubernetes.md.
            - {name: REPLICAS, value: ""}
            - {name: VOTERS, value: ""}
            - {name: SHARDS, value: "1"}
            - {name: ACTIVE_SHARDS, value: "1"}
            - {name: METRICS_SECRET, value: ""}
            - {name: TLS_FLAGS, value: ""}
          readinessProbe:
            exec: {command: [test, -e, /tmp/settled]}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 1
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 64Mi}
          volumeMounts:
            - {name: password, mountPath: /run/secrets/holdfast, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: password
          secret: {secretName: "holdfast", defaultMode: 0440, items: [{key: password, path: password}]}
        - name: tmp
          emptyDir: {}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
  annotations:
    holdfast/checksum: "2e09dc9d30c13f75"
    holdfast/voters: "3"
spec:
  # Membership does not follow this number by itself: see docs/kubernetes.md.
  replicas: 3
  serviceName: holdfast-peers
  # The first pod cannot become ready without the others, at bootstrap or after all have stopped.
  podManagementPolicy: Parallel
  # With Parallel, RollingUpdate deletes a pod even while one with a lower ordinal is down, and ignores
  # the disruption budget. The reconciler evicts the pods instead.
  updateStrategy:
    type: OnDelete
  selector: {matchLabels: {app.kubernetes.io/name: holdfast}}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: holdfast
    spec:
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      automountServiceAccountToken: false
      # For the node, and then for the last upload of the backup.
      terminationGracePeriodSeconds: 90
      # Two nodes on one machine, or in one zone, would fail together.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app.kubernetes.io/name: holdfast}}
          # A preferred spread alone can be outweighed by the scheduler's liking for idle machines.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector: {matchLabels: {app.kubernetes.io/name: holdfast}}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector: {matchLabels: {app.kubernetes.io/name: holdfast}}
      initContainers:
        # A sidecar, which stops after the node.
        - name: backup
          image: "holdfast:0.9.0"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          restartPolicy: Always
          command:
            - sh
            - -c
            - |
              # A container that exits makes its pod unready, so one expired token would take all nodes out of
              # the Service. This loop never exits, and starts the uploader again when it ends or the Secret changes.
              settings=/run/secrets/backup/backup.env key=/run/secrets/backup/backup.key
              uploader= used=
              stop() { [ -z "$uploader" ] || { kill $uploader 2>/dev/null; wait $uploader; }; uploader=; }
              trap 'stop; exit 0' TERM
              [ -e $settings ] || echo "there is no backup until its Secret has the key backup.env"
              while true; do
                present=$$(cat $settings $key 2>/dev/null | cksum)
                [ "$present" = "$used" ] && kill -0 $uploader 2>/dev/null || stop
                if [ -z "$uploader" ] && [ -e $settings ]; then
                  (set -ae
                   AWS_SHARED_CREDENTIALS_FILE=$settings
                   [ ! -e $key ] || HOLDFAST_BACKUP_KEY_FILE=$key
                   eval "$$(tr -d '\r' <$settings)"
                   [ -z "$SHARD_FOLDER" ] || BACKUP_TO=${BACKUP_TO:+${BACKUP_TO%/}/$SHARD_FOLDER}
                   exec holdfast-doctor backup /data --follow --to "${BACKUP_TO:?}" $BACKUP_FLAGS) &
                  uploader=$! used=$present
                fi
                sleep 5 &
                wait $!
              done
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            # It leaves its status there, for the node's metrics.
            - {name: data, mountPath: /data}
            - {name: backup, mountPath: /run/secrets/backup, readOnly: true}
      containers:
        - name: holdfast
          image: "holdfast:0.9.0"
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          command:
            - sh
            - -c
            - |
              # With the backup's settings, the node can restore the backup, and empty volumes wait for that.
              settings=/run/secrets/backup/backup.env key=/run/secrets/backup/backup.key
              export AWS_SHARED_CREDENTIALS_FILE=$settings
              # A restore fails if the key that is named is missing.
              [ ! -e $key ] || export HOLDFAST_BACKUP_KEY_FILE=$key
              # The subshell keeps a mistake in them from stopping the node.
              [ ! -e $settings ] || eval "$$(set -a; eval "$$(tr -d '\r' <$settings)" >&2; export -p)"
              BACKUP_TO=${HOLDFAST_BACKUP_LOCATION:-$BACKUP_TO}
              [ -z "$SHARD_FOLDER" ] || BACKUP_TO=${BACKUP_TO:+${BACKUP_TO%/}/$SHARD_FOLDER}
              export HOLDFAST_BACKUP_LOCATION="$BACKUP_TO"
              if [ -z "$HOLDFAST_BACKUP_LOCATION" ] && [ ! -e "$HOLDFAST_DIR/identity" ] && [ -n "$$(ls ${settings%/*} 2>/dev/null)" ]; then
                echo "this volume is empty, and may need a restore, but the backup's Secret has no valid backup.env with BACKUP_TO" >&2
                exit 1
              fi
              previous=/run/secrets/holdfast/cluster-secret-previous
              [ ! -e $previous ] || export HOLDFAST_CLUSTER_SECRET_PREVIOUS_FILE=$previous
              metrics=/run/secrets/metrics/password
              [ ! -e $metrics ] || set -- --user prometheus reset on "#$$(sha256sum <$metrics | cut -c -64)" +info
              # A recovery flag must reach one pod only, so it comes from that pod's key in an optional ConfigMap.
              exec holdfast "$@" $$(cat "/run/flags/$POD_NAME" 2>/dev/null)
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: HOLDFAST_BALANCER_PORT, value: "6378"}
            - {name: HOLDFAST_CLUSTER, value: "1=holdfast-0.holdfast-peers.$(POD_NAMESPACE).svc:6379 2=holdfast-1.holdfast-peers.$(POD_NAMESPACE).svc:6379 3=holdfast-2.holdfast-peers.$(POD_NAMESPACE).svc:6379"}
            - {name: HOLDFAST_CLUSTER_SECRET_FILE, value: "/run/secrets/holdfast/cluster-secret"}
            - {name: HOLDFAST_MAXMEMORY, value: "1024mb"}
            - {name: HOLDFAST_NODE_ID_FROM_HOSTNAME, value: "yes"}
            - {name: HOLDFAST_REQUIREPASS_FILE, value: "/run/secrets/holdfast/password"}
            - {name: HOLDFAST_SHUTDOWN_DRAIN_MS, value: "3000"}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: balancer, containerPort: 6378}
            - {name: http, containerPort: 7379}
            - {name: peer, containerPort: 16379}
          # /health answers while the data loads, so there is no need for a startup probe.
          livenessProbe:
            httpGet: {path: /health, port: http, scheme: HTTP}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: "/ready?voter", port: http, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /run/secrets/holdfast, readOnly: true}
            - {name: backup, mountPath: /run/secrets/backup, readOnly: true}
            - {name: flags, mountPath: /run/flags, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secrets
          secret: {secretName: "holdfast", defaultMode: 0440}
        - name: backup
          secret: {secretName: "holdfast-backup", defaultMode: 0440, optional: true}
        - name: flags
          configMap: {name: holdfast-flags, optional: true}
        - name: tmp
          emptyDir: {}
  # Kubernetes refuses to change this template. For the size, see docs/undo.md#size-the-history.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
# Moves old stream entries to a journal archive.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: holdfast-journal
spec:
  schedule: "17 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A retry would succeed, and hide the report of lost entries.
      backoffLimit: 0
      activeDeadlineSeconds: 43200
      template:
        metadata:
          labels:
            app.kubernetes.io/name: holdfast-journal
        spec:
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          restartPolicy: Never
          automountServiceAccountToken: false
          terminationGracePeriodSeconds: 30
          containers:
            - name: journal
              image: "holdfast:0.9.0"
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              command:
                - sh
                - -c
                - |
                  set -aef
                  settings=/run/secrets/journal/journal.env key=/run/secrets/journal/journal.key
                  [ -n "$$(ls ${settings%/*} 2>/dev/null)" ] || exec echo "nothing is archived until the journal's Secret has the key journal.env"
                  [ ! -e $key ] || HOLDFAST_BACKUP_KEY_FILE=$key
                  REDISCLI_AUTH=$$(tr -d '\r' </run/secrets/holdfast/password)
                  eval "$$(tr -d '\r' <$settings)"
                  exec holdfast-doctor journal archive "$JOURNAL_URL" $TLS_FLAGS --to "${JOURNAL_TO:?}" --pattern "${JOURNAL_PATTERN:?}" $JOURNAL_FLAGS
              env:
                - {name: JOURNAL_URL, value: "redis://holdfast:6379"}
              resources:
                requests: {cpu: 100m, memory: 256Mi}
                limits: {memory: 256Mi}
              volumeMounts:
                - {name: journal, mountPath: /run/secrets/journal, readOnly: true}
                - {name: password, mountPath: /run/secrets/holdfast, readOnly: true}
                # Covers the image's writable volume: an archive there would end with the pod.
                - {name: empty, mountPath: /data, readOnly: true}
          volumes:
            - name: journal
              secret: {secretName: "holdfast-journal", defaultMode: 0440, optional: true}
            - name: password
              secret: {secretName: "holdfast", defaultMode: 0440, items: [{key: password, path: password}]}
            - name: empty
              emptyDir: {}
---
# Restores the backup, and records the success there for the nodes' metrics.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: holdfast-trial
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 43200
      template:
        metadata:
          labels:
            app.kubernetes.io/name: holdfast-trial
        spec:
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          restartPolicy: Never
          automountServiceAccountToken: false
          terminationGracePeriodSeconds: 30
          containers:
            - name: trial
              image: "holdfast:0.9.0"
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              command:
                - sh
                - -c
                - |
                  set -ae
                  settings=/run/secrets/backup/backup.env key=/run/secrets/backup/backup.key
                  [ -n "$$(ls ${settings%/*} 2>/dev/null)" ] || exec echo "there is no backup until its Secret has the key backup.env"
                  [ ! -e $key ] || HOLDFAST_BACKUP_KEY_FILE=$key
                  eval "$$(tr -d '\r' <$settings)"
                  [ -z "$SHARD_FOLDER" ] || BACKUP_TO=${BACKUP_TO:+${BACKUP_TO%/}/$SHARD_FOLDER}
                  exec holdfast-doctor trial "${BACKUP_TO:?}" $TRIAL_FLAGS
              resources:
                # /tmp needs room for two snapshots.
                requests: {cpu: 500m, memory: 2Gi, ephemeral-storage: 4096Mi}
                limits: {memory: 2Gi}
              volumeMounts:
                - {name: backup, mountPath: /run/secrets/backup, readOnly: true}
                - {name: tmp, mountPath: /tmp}
          volumes:
            - name: backup
              secret: {secretName: "holdfast-backup", defaultMode: 0440, optional: true}
            - name: tmp
              emptyDir: {}
