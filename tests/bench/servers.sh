# Functions that start servers for benchmarks. At exit, all are stopped and their data is removed.
# Source this file after lib.sh.
# shellcheck shell=bash

oprc=$(realpath "${OPRC_BINARY:-$out/oprc}")
[[ -x $oprc ]] || die "$oprc is missing" "build it: make build"

# Not in /tmp, which is in memory on some systems: a commit would cost nothing there.
place=$(mktemp -d /var/tmp/oprc-bench.XXXXXX)
chmod 711 "$place"
pids=()
# Begins the names of logs and data directories, so that two builds can run side by side.
prefix=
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

# Starts a program in the background. $1 names its log, "$place/$prefix$1.log"; the other arguments
# are the command.
launch() {
  local log=$place/$prefix$1.log
  shift
  "$@" </dev/null >"$log" 2>&1 &
  pids+=($!)
}

# Prints the ids of the programs that were launched after the first $1, as `oprc-bench --pids`
# expects them.
pids_after() {
  local launched=${pids[*]:$1}
  echo "${launched// /,}"
}

# Starts host number $1 of those whose addresses are in `mesh` and `gateways`.
start_host() {
  launch "host$1" "$oprc" up --data-dir "$place/${prefix}host$1" --listen "${gateways[$1]}" \
    --mesh-listen "${mesh[$1]}" "${mesh[@]/#/--join=}" --bootstrap-expect "${#mesh[@]}"
}

# Sets `address` to a free one. Servers open their ports only later, so it also differs from all
# earlier ones.
used_addresses=
new_address() {
  while address=127.0.0.1:$(free_port) && [[ $used_addresses == *"$address"* ]]; do :; done
  used_addresses+=" $address"
}

# Starts oprc with new data. Sets `server` to its URLs and `server_pids` to its processes. $1 is the
# number of hosts, each its own gateway. With 0, one process runs without a mesh.
start_oprc() {
  local earlier=${#pids[@]} host
  if [[ $1 -eq 0 ]]; then
    new_address
    launch oprc "$oprc" up --listen "$address" --data-dir "$place/${prefix}oprc"
    await_ready "$address" "${pids[-1]}" "$place/${prefix}oprc.log"
    server=http://$address
  else
    mesh=() gateways=() server=
    for ((host = 0; host < $1; host++)); do
      new_address && mesh+=("tcp/$address")
      new_address && gateways+=("$address")
      server+=${server:+,}http://$address
    done
    for host in "${!mesh[@]}"; do start_host "$host"; done
    for host in "${!mesh[@]}"; do
      await_ready "${gateways[host]}" "${pids[earlier + host]}" "$place/${prefix}host$host.log"
    done
  fi
  server_pids=$(pids_after "$earlier")
}

# Adds a gateway in a process of its own to the hosts, and makes it the `server`.
start_gateway() {
  new_address
  launch gateway "$oprc" gateway --listen "$address" "${mesh[@]/#/--join=}"
  await_ready "$address" "${pids[-1]}" "$place/${prefix}gateway.log"
  server=http://$address
  server_pids+=,${pids[-1]}
}
