# Comparisons of workflows and tasks.

job_load() { node "$root/tests/bench/peers/jobs.mjs" "$@"; }

# $1 is the URL of a server, $2 is oprc or restate.
workflow_steps() { job_load steps "$1" "$2" "$seconds" | sed 's/$/\t0\t-/'; }

# Starts $1 hosts with the workflows of tests/guests/saga.
start_saga() {
  start_oprc "$1"
  [[ $1 -eq 0 ]] || start_gateway
  deploy Saga saga
}

heap_mib() {
  local pid
  for pid in "${pids[@]}"; do cat "/proc/$pid/status"; done |
    awk '/^RssAnon/ { sum += $2 } END { print int(sum / 1024) }'
}

disk_mib() { du -sm "$place" | cut -f 1; }

compare_jobs() {
  local heap disk port count rate median p99 growth
  installed node || return 0
  "$root/scripts/guests" tests/guests/saga
  if installed restate-server; then
    start_restate
    loads+=("Restate $(version restate-server), one node" "workflow_steps $restate restate")
  fi
  start_saga 0
  loads+=("oprc, one host" "workflow_steps $server oprc")
  start_saga 3
  loads+=("oprc, three hosts and a gateway" "workflow_steps $server oprc")
  compare_loads "Steps of workflows with ten calls each, 64 clients"
  stop_servers

  start_saga 3
  heap=$(heap_mib) disk=$(disk_mib)
  job_load waiting "$server" "$workflows" >/dev/null
  record "$workflows waiting workflows: added memory of each host, in MiB" \
    $((($(heap_mib) - heap) / 3))
  record "$workflows waiting workflows: added disk space of each host, in MiB" \
    $((($(disk_mib) - disk) / 3))
  stop_servers

  start_oprc 3
  start_gateway
  port=$(free_port)
  printf '[class]\nname = "Saga"\ntasks = ["work"]\nallow = { http = ["http://127.0.0.1:%s"], networks = ["127.0.0.1/32"] }\n' \
    "$port" >"$place/Saga.toml"
  "$oprc" deploy "$task_component" --manifest "$place/Saga.toml" --server "$server" >/dev/null
  for count in 1 1000; do
    rate=$((count == 1 ? 40 : 2))
    read -r median p99 growth < <(job_load tasks "$server" "$count" "$rate" $((2 * seconds)) \
      "$port" "$server_pids")
    record "Delay of a token, $count at once with $rate tokens per second: median, in ms" "$median"
    record "The same with $count: 99th percentile, in ms" "$p99"
  done
  record "1,000 tasks at once: added memory of all processes, in MiB" "$growth"
}
