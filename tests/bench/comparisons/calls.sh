# Comparisons of single calls, mostly on one host.

start_calls() {
  start_counter_host
  deploy Echo echo
}

# Runs the load $1... with the calls of all clients in flight on one WebSocket.
pipelined() {
  local calls=$((clients < 64 ? clients : 64)) # the gateway runs no more for a WebSocket
  clients=1 "$@" --pipeline "$calls"
}

compare_calls() {
  start_peer floor "$out/debug/floor"
  for_each_build start_calls

  add_load floor "bare axum handler" echoes /echo
  add_builds host ", echo of 64 bytes" oprc_echoes
  add_builds host ", reads" oprc_values Counter
  add_builds host ", reads pipelined on a WebSocket" pipelined oprc_values Counter
  add_builds host ", increments" oprc_increments Counter
  add_builds host ", increments pipelined on a WebSocket" pipelined oprc_increments Counter
  compare_loads "Calls of $counters objects against bare HTTP, $clients in flight"
}

start_latency() {
  start_counter_host
  create_accounts Atomic 'atomic = ["transfer"]'
  start_counter_cluster
}

compare_latency() {
  local accounts=1000 zipf=0
  start_peer floor "$out/debug/floor"
  start_peer etcd etcd
  for_each_build start_latency

  add_load floor "floor, increment" floor_increments fresh/durable
  add_builds host ", read" oprc_values Counter
  add_builds host ", increment" oprc_increments Counter
  add_builds host ", atomic transfer" oprc_transfers Atomic
  add_builds gateway ", increment, three hosts and a gateway" oprc_increments Counter
  add_load etcd "etcd $(version etcd), three nodes" etcd_increments
  clients=1 compare_loads "Latency, 1 client"
}

start_objects() {
  start_counter_host
  installed npm || return 0
  build_counters ts
  deploy_counter TypeScript "$components/sync.wasm"
  name_server typescript
}

compare_objects() {
  start_peer workerd workerd
  start_peer restate restate-server
  for_each_build start_objects

  add_load workerd workerd workerd_increments
  add_load restate Restate on_all_counters restate_increments
  add_builds host "" on_all_counters oprc_increments Counter
  warm_up_loads

  for counters in "${counter_counts[@]}"; do
    # workerd keeps a database open for each object that it has used lately, so many objects would
    # use up its files.
    if [[ $counters -le 1000 ]]; then
      add_load workerd "workerd $(version workerd), Durable Objects with SQLite" workerd_increments
      add_builds typescript ", TypeScript" oprc_increments TypeScript
    fi
    add_load restate "Restate $(version restate-server), virtual objects" restate_increments
    add_builds host ", Rust" oprc_increments Counter
    compare_loads "Durable increments of $counters objects on one host, $clients clients"
  done
}

# Rivet works in the background after its turn, so it has a comparison of its own.
compare_rivet() {
  installed rivet-engine || return 0

  for_each_build start_objects
  start_peer rivet rivet-engine

  add_load rivet Rivet rivet_increments
  add_builds host "" oprc_increments Counter
  warm_up_loads

  add_load rivet "Rivet $(version rivet-engine), actors" rivet_increments
  add_builds typescript ", TypeScript" oprc_increments TypeScript
  add_builds host ", Rust" oprc_increments Counter
  compare_loads "Durable increments of $counters objects against Rivet, $clients clients"
}

compare_overhead() {
  local round
  for ((round = 0; round < rounds; round++)); do
    start_oprc 0
    sleep "$seconds"
    record "Resident memory of a new, idle \`oprc up\`, in MiB" \
      "$(awk '/^VmRSS/ { print $2 / 1024 }' "/proc/$server_pids/status")"
    stop_servers
  done

  start_counter_host
  compare_loads "Durable increments of hot objects, $clients clients" \
    "oprc, 100 objects" "oprc_increments Counter" \
    "oprc, 100 objects, Zipf's law (1.5)" "oprc_increments Counter --zipf 1.5" \
    "oprc, one object" oprc_hot_increments

  start_oprc 1
  start_gateway
  deploy_counter Counter counter
  compare_loads "Durable increments with a separate gateway, $clients clients" \
    "oprc, one process" "at oprc/host oprc_increments Counter" \
    "oprc, a gateway and a host" "oprc_increments Counter"
}

compare_profile() {
  local hosts accounts=1000 seconds=2 zipf=0
  for hosts in 0 3; do
    start_oprc "$hosts"
    deploy Echo echo
    deploy_counter Counter counter
    create_accounts Atomic 'atomic = ["transfer"]'
    for clients in 64 1; do
      oprc_echoes
      oprc_increments Counter
      oprc_values Counter
      oprc_hot_increments
      oprc_transfers Atomic
      zipf=1.5 oprc_transfers Atomic
      [[ $hosts -eq 0 || $clients -eq 1 ]] || start_gateway
    done
    stop_servers
  done
}
