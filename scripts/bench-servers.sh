# Functions that start servers for benchmarks. At exit, all are stopped and their data is removed. Source this file after lib.sh.

oprc=$(realpath "${OPRC_BINARY:-$out/oprc}")
[[ -x $oprc ]] || die "$oprc is missing" "build it: make build"

# Not in /tmp, which is in memory on some systems: a commit would cost nothing there.
place=$(mktemp -d /var/tmp/oprc-bench.XXXXXX)
chmod 711 "$place"
pids=()
stop_servers() {
  local pid
  if [[ ${#pids[@]} -gt 0 ]]; then kill "${pids[@]}" 2>/dev/null || true; fi
  for pid in "${pids[@]}"; do (stop_pid "$pid") || kill -KILL "$pid"; done
  pids=()
  rm -rf "${place:?}"/*
}
trap 'stop_servers; rm -rf "$place"' EXIT

# Many shells allow a process 1,024 open files, which is too few for 1,024 connections.
ulimit -Sn "$(ulimit -Hn)"

# Starts a program in the background. $1 names its log, "$place/$1.log"; the other arguments are the command.
launch() {
  local log=$place/$1.log
  shift
  "$@" </dev/null >"$log" 2>&1 &
  pids+=($!)
}

# Prints the ids of the programs that were launched after the first $1, as `oprc bench --pids` expects them.
pids_after() {
  local launched=${pids[*]:$1}
  echo "${launched// /,}"
}

# Starts host number $1 of those whose addresses are in `mesh`.
start_host() {
  local joins=() other
  for other in "${mesh[@]}"; do [[ $other == "${mesh[$1]}" ]] || joins+=(--join "$other"); done
  launch "host$1" "$oprc" host --data-dir "$place/host$1" --mesh-listen "${mesh[$1]}" "${joins[@]}" --bootstrap-expect "${#mesh[@]}"
}

# Starts oprc with new data. Sets `server` to its URL and `server_pids` to its processes. $1 is the number of hosts; the gateway is a
# process of its own. With 0, one process is both.
start_oprc() {
  local hosts=$1 earlier=${#pids[@]} name=oprc listen host
  listen=127.0.0.1:$(free_port)
  if [[ $hosts -eq 0 ]]; then
    launch "$name" "$oprc" up --listen "$listen" --data-dir "$place/oprc"
  else
    mesh=()
    for ((host = 0; host < hosts; host++)); do mesh+=("tcp/127.0.0.1:$(free_port)"); done
    for host in "${!mesh[@]}"; do start_host "$host"; done
    name=gateway
    launch "$name" "$oprc" gateway --listen "$listen" "${mesh[@]/#/--join=}"
  fi
  await_ready "$listen" "${pids[-1]}" "$place/$name.log"
  server=http://$listen
  server_pids=$(pids_after "$earlier")
}
