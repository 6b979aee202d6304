# Functions that measure loads in turns, for tests/bench/compare.
#
# A load is a command without quotes that measures one round. It prints a line with tabs between
# these figures, of which the last three are optional: requests per second; failed requests; the
# processor time of each server process for a request in ns, with commas between them, or "-"; that
# of the load generator; the median latency and its 99th percentile in us.

# Measures one round of `server` and `server_pids` with these options of `oprc-bench`. With
# `processes=busiest`, only the time of the busiest process counts.
load() {
  local output
  # It fails if a request failed, but prints its results.
  output=$("$load_generator" --output json --server "$server" --pids "$server_pids" \
    --clients "$clients" --rounds 1 --seconds "$seconds" "$@") ||
    [[ -n $output ]]
  python3 -S -c '
import json, sys
[result] = json.load(sys.stdin)["results"]
if not result["succeeded"]:
    sys.exit("no request succeeded")
times = result["processor_ns_per_request"]
if sys.argv[1] == "busiest":
    times = sorted(times)[-1:]
latency = result["latency_us"]
print(result["requests_per_s"], result["failed"], ",".join(map(str, times)) or "-",
      result.get("generator_ns_per_request") or 0, latency["p50"], latency["p99"], sep="\t")
' "${processes:-all}" <<<"$output"
}

# Prints the processor time that `server_pids` have used, in ticks of 10 ms.
server_ticks() {
  local pid
  for pid in ${server_pids//,/ }; do cat "/proc/$pid/stat"; done |
    awk '{ sum += $14 + $15 } END { print sum }'
}

# Like `load --objects "$counters" --post "$1"`, but with wrk, as a check of our load generator.
wrk_load() {
  local before output
  cat >"$place/load.lua" <<'END'
local requests = {}

function init(args)
  for object = 0, args[2] - 1 do
    local path, body = args[1]:gsub("%$1", object):match("(%S+) (.*)")
    table.insert(requests, wrk.format("POST", path, {["content-type"] = "application/json"}, body))
  end
end

function request() return requests[math.random(#requests)] end

function done(summary, latency)
  local errors = summary.errors
  print(summary.requests - errors.status, errors.status + errors.read + errors.write,
    summary.duration / 1e6, os.clock(), latency:percentile(50), latency:percentile(99))
end
END
  before=$(server_ticks)
  output=$(wrk --threads 1 --connections "$clients" --duration "$seconds" \
    --script "$place/load.lua" "$server" -- "$1" "$counters" | tail -n 1)
  awk -v OFS='\t' -v ticks=$(($(server_ticks) - before)) '
    !$1 { print "no request succeeded" >"/dev/stderr"; exit 1 }
    { print $1 / $3, $2, ticks * 1e7 / $1, $4 * 1e9 / $1, $5, $6 }' <<<"$output"
}

# The URLs and the processes of running servers, by their names. The name of a peer is that of its
# system. Servers of oprc are named BUILD/KIND, such as baseline/host.
declare -A urls_of=() pids_of=()

# Runs the command from $2 on with the server named $1.
at() { server=${urls_of[$1]} server_pids=${pids_of[$1]} "${@:2}"; }

# Starts peer $1 if its program $2 exists.
start_peer() {
  local earlier=${#pids[@]}
  installed "$2" || return 0
  "start_$1"
  urls_of[$1]=${!1}
  pids_of[$1]=$(pids_after "$earlier")
}

# Runs a command for each build, with its name in `build` and its binary in `oprc`.
for_each_build() {
  local build oprc prefix
  for build in "${builds[@]}"; do
    oprc=${binaries[$build]}
    prefix=$build-
    "$@"
  done
}

# Makes `server` the one of kind $1 for this `build`.
name_server() {
  urls_of["$build/$1"]=$server
  pids_of["$build/$1"]=$server_pids
}

# Adds the load $3... under the name $2 to `loads`, if the server named $1 runs.
add_load() { [[ ! -v urls_of[$1] ]] || loads+=("$2" "at $1 ${*:3}"); }

# The same for the server of kind $1 of each build. $2 follows the name of the build.
add_builds() {
  local build
  for build in "${builds[@]}"; do add_load "$build/$1" "$build$2" "${@:3}"; done
}

# Runs `loads` to bring their servers into the steady state, and empties it. They run at the same
# time: the stored outcomes of a server that had to wait would all have expired.
warm_up_loads() {
  local load job jobs=()
  say "warming up for $warm_up s"
  for ((load = 0; load < ${#loads[@]}; load += 2)); do
    seconds=$warm_up ${loads[load + 1]} >/dev/null &
    jobs+=($!)
  done

  for job in "${jobs[@]}"; do wait "$job"; done
  loads=()
}

# Measures `loads` in turns under the title $1, and empties it. It consists of pairs: the name of a
# load, and the load. The other arguments are more such pairs.
compare_loads() {
  local title=$1 round load figures
  loads+=("${@:2}")
  say "$title"
  for ((load = 0; load < ${#loads[@]}; load += 2)); do
    seconds=1 ${loads[load + 1]} >/dev/null # fills caches and pools
  done

  for ((round = 0; round < rounds; round++)); do
    for ((load = 0; load < ${#loads[@]}; load += 2)); do
      figures=$(${loads[load + 1]})
      printf '%s\t%s\t%s\n' "$title" "${loads[load]}" "$figures" >>"$results/measurements.tsv"
    done
  done
  loads=()
}

# Records $2, a value that is not a rate, under the title $1.
record() { printf '%s\t%s\n' "$1" "$2" >>"$results/values.tsv"; }
