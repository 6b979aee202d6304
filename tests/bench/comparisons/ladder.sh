# Ladders: loads that each add one stage of a call to the one before. Their names have the form
# "SYSTEM: ROW", by which tests/bench/report finds the rows that it subtracts.

start_ladder() {
  start_counter_host
  deploy_counter Reused counter 'instances = "reused"'
  start_counter_cluster
}

add_steady_state() {
  add_load floor "floor: durable, in the steady state" floor_increments fresh/durable
  add_builds host ": durable, in the steady state" oprc_increments Counter
}

# Measures the build $1 beside a class whose messages each send two more. Such a backlog would slow
# all other loads down, so each round has a server of its own.
increments_beside_backlog() (
  oprc=${binaries[$1]} prefix=backlog- start_oprc 0
  trap 'kill -KILL "$server_pids"; wait 2>/dev/null; rm -rf "$place/backlog-oprc"' EXIT
  deploy_counter Counter counter 2>/dev/null
  deploy Backlog mailer
  "$oprc" invoke Backlog/1 spread --server "$server" >/dev/null
  sleep 1
  oprc_increments Counter
)

# In the rows without a commit, oprc reads the count, and the floor increments it in memory.
compare_ladder() {
  start_peer floor "$out/debug/floor"
  for_each_build start_ladder

  # These come before the warm-up. Otherwise reads would pay for the removal of expired outcomes.
  add_load floor "floor: no guest" floor_increments none/memory
  add_builds host ": no guest" oprc_fields Counter
  add_load floor "floor: reused instance" floor_increments reused/memory
  add_builds host ": reused instance" oprc_values Reused
  add_load floor "floor: fresh instance" floor_increments fresh/memory
  add_builds host ": fresh instance" oprc_values Counter
  add_load floor "floor: durable" floor_increments fresh/durable
  add_builds host ": durable" oprc_increments Counter
  add_builds gateway ": three hosts and a gateway" oprc_increments Counter
  compare_loads "Ladder of $counters objects, $clients clients"

  add_steady_state
  warm_up_loads
  add_steady_state
  compare_loads "Ladder of $counters objects, $clients clients"

  add_builds host ", alone" oprc_increments Counter
  local name
  for name in "${builds[@]}"; do
    loads+=("$name, beside a backlog" "increments_beside_backlog $name")
  done
  clients=1 compare_loads "Increments beside the messages of another class, 1 client"
}

start_languages() {
  start_counter_host
  deploy_counter CounterReused counter 'instances = "reused"'

  build_counters ts
  deploy_counter TypeScript "$components/sync.wasm"
  deploy_counter TypeScriptReused "$components/sync.wasm" 'instances = "reused"'
  deploy_counter Async "$components/async.wasm"

  build_counters python
  deploy_counter Python "$components/sync.wasm"
  deploy_counter PythonReused "$components/sync.wasm" 'instances = "reused"'
}

# Adds the rows of the language $1, whose class is $2.
add_language() {
  # The instances of an async component are never reused.
  [[ $2 == Async ]] || add_builds host ", $1: reused instance" oprc_values "$2Reused"
  add_builds host ", $1: fresh instance" oprc_values "$2"
  add_builds host ", $1: durable" oprc_increments "$2"
}

compare_languages() {
  installed npm || return 0
  for_each_build start_languages

  add_language Rust Counter
  add_language TypeScript TypeScript
  add_language "async TypeScript" Async
  add_language Python Python
  compare_loads "Ladder of each language, $clients clients"
}
