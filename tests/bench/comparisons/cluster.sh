# Comparisons of several hosts.

# Measures a separate gateway and etcd's leader with wrk, under the title $1.
compare_with_wrk() {
  installed wrk || return 0
  add_load etcd "etcd $(version etcd), three nodes" etcd_wrk_increments
  add_builds gateway ", three hosts and a separate gateway" oprc_wrk_increments
  compare_loads "$1"
}

add_clusters() {
  add_load etcd "etcd $(version etcd), three nodes" etcd_increments
  add_builds hosts ", three hosts" oprc_increments Counter
}

compare_cluster() {
  start_peer etcd etcd
  for_each_build start_counter_cluster
  compare_with_wrk "Writes of $counters objects with wrk, on new servers, $clients clients"

  add_load etcd etcd on_all_counters etcd_increments
  add_builds gateway "" on_all_counters oprc_increments Counter
  warm_up_loads
  compare_with_wrk "Writes of $counters objects with wrk, in the steady state, $clients clients"

  for counters in "${counter_counts[@]}"; do
    add_clusters
    [[ $counters != "${counter_counts[0]}" ]] ||
      add_builds gateway ", three hosts and a separate gateway" oprc_increments Counter
    compare_loads "Durable writes of $counters objects with three copies, $clients clients"
  done

  counters=${counter_counts[0]}
  for clients in "${client_counts[@]:1}"; do
    add_clusters
    compare_loads "Durable writes of $counters objects with three copies, $clients clients"
  done
}

# A read-only method with the default consistency.
compare_reads() {
  for_each_build start_counter_cluster
  for clients in 1 "${client_counts[0]}"; do
    add_builds gateway ", three hosts and a separate gateway" oprc_values Counter
    compare_loads "Reads of $counters objects with three copies, $clients clients"
  done
}

# $1 is the number of steps. A million take one or two milliseconds.
oprc_computations() {
  processes=busiest load --objects 10000 --call "Prober/\$1 compute {\"steps\": $1}"
}

# Prints the number of hosts that lead partitions.
leaders() {
  "$oprc" status --server "$server" --output json |
    python3 -c '
import json, sys
print(len({group.get("leader") for group in json.load(sys.stdin)["groups"]} - {None}))'
}

busiest_increments() { counters=10000 processes=busiest oprc_increments Counter; }

# Runs the load $2 until each of $1 hosts leads partitions, or for 8 minutes. $3 names the calls.
spread() {
  local begin=$SECONDS
  while [[ $(leaders) -lt $1 ]] && ((SECONDS - begin < 480)); do
    # A split needs a minute of load, with few pauses.
    seconds=70 $2 >/dev/null
  done
  record "Time until $3 are spread over $1 hosts, in s" $((SECONDS - begin))
  record "Leaders among $1 hosts after $3" "$(leaders)"
}

# The hosts share this machine, so their rate cannot grow. On separate machines, the time of the
# busiest host would limit it.
compare_scale() {
  local hosts heavy="oprc_computations 2000000"
  "$root/scripts/guests" tests/guests/prober
  for hosts in 3 6; do
    prefix=single- OPRC_SPLIT_GROUPS=false start_oprc "$hosts"
    deploy_counter Counter counter
    name_server single
    start_oprc "$hosts"
    deploy_counter Counter counter
    name_server default

    clients=64 seconds=20 busiest_increments >/dev/null
    record "Leaders among $hosts hosts after the increments of 64 clients" "$(leaders)"
    clients=512 spread "$hosts" busiest_increments "the increments of 512 clients"
    add_load "$build/single" "one group" busiest_increments
    add_load "$build/default" "default settings" busiest_increments
    clients=512 compare_loads "Increments of 512 clients, with the time of the busiest of $hosts hosts"
    stop_servers

    start_oprc "$hosts"
    deploy Prober prober
    spread "$hosts" "$heavy" "heavy calls"
    compare_loads "Heavy calls, with the processor time of the busiest host" "oprc, $hosts hosts" \
      "$heavy"
    stop_servers
  done
}

# Sets `leader` to the id of the host that leads the class Failover. Fails unless three hosts are
# alive and have all its commits.
find_leader() {
  leader=$("$oprc" status --server "$server" --output json | python3 -c '
import json, sys
status = json.load(sys.stdin)
[partition] = [one for one in status["partitions"] if one["grid"] != "default"]
assert [node["state"] for node in status["hosts"]] == ["alive"] * 3
assert [replica["lag"] for replica in partition["replicas"]] == [0] * 3 and partition["leader"]
print(partition["leader"])')
}

increment_once() { post "$server/api/v1/classes/Failover/objects/0/invoke/increment" '{"by": 1}'; }

compare_failover() {
  local kill host begin
  start_oprc 3
  start_gateway
  # With one partition, the status shows which host leads the object.
  deploy Failover counter 'grid = { partitions = 1, replicas = 3 }'
  say "killing the leader $kills times"
  for ((kill = 0; kill < kills; kill++)); do
    await gateway increment_once
    await gateway find_leader
    for host in 0 1 2; do [[ $(<"$place/host$host/host-id") != "$leader" ]] || break; done
    disown "${pids[host]}" # otherwise the shell reports the kill
    begin=${EPOCHREALTIME//[.,]/}
    kill -KILL "${pids[host]}"
    await gateway increment_once
    record "Time from SIGKILL of the leader until a call succeeds, in ms" \
      $(((${EPOCHREALTIME//[.,]/} - begin) / 1000))
    start_host "$host"
    pids[host]=${pids[-1]}
    unset 'pids[-1]'
  done
}
