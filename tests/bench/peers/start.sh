# Functions that start other systems for tests/bench/compare. Each sets the variable with the name
# of its system to its URL. The systems have their default settings, with which a commit is durable
# before it is acknowledged. Source this file after servers.sh.

# Debian installs PostgreSQL's programs in a directory of their own, which is not in PATH.
command -v initdb >/dev/null ||
  PATH+=:$(printf '%s\n' /usr/lib/postgresql/*/bin | sort --version-sort | tail -n 1)

# Whether a program is installed. Says so if not.
installed() { command -v "$1" >/dev/null || { say "$1 is not installed: left out" && return 1; }; }

# Prints the version of a program, if it is installed.
version() {
  command -v "$1" >/dev/null || return 0
  "$1" --version | sed -nE '1s/[^0-9]*([0-9][0-9.-]*[0-9]).*/\1/p'
}

# Repeats a command until it succeeds, for up to a minute. $1 names the log that explains a failure.
await() {
  local log=$place/$prefix$1.log end=$((SECONDS + 60))
  shift
  while ((SECONDS < end)); do
    if "$@" >/dev/null 2>&1; then return 0; fi
    sleep 0.1
  done
  die_with_log "$log" "not ready after a minute: $*"
}

# Sends a JSON document to a URL.
post() {
  curl --noproxy '*' --silent --fail --max-time 5 --header 'content-type: application/json' \
    --data "$2" "$1"
}

start_floor() {
  new_address
  floor=http://$address
  launch floor "$out/debug/floor" "$out/guests/counter.wasm" "$place/floor" "$address"
  await floor post "$floor/fresh/durable/0" '{"by": 1}'
}

start_etcd() {
  local nodes=() urls=() n
  for n in 0 1 2; do
    new_address && nodes+=("http://$address")
    new_address && urls+=("http://$address")
  done
  for n in 0 1 2; do
    launch "etcd$n" etcd --name "n$n" --data-dir "$place/etcd$n" --log-level error \
      --initial-cluster "n0=${nodes[0]},n1=${nodes[1]},n2=${nodes[2]}" \
      --listen-peer-urls "${nodes[n]}" --initial-advertise-peer-urls "${nodes[n]}" \
      --listen-client-urls "${urls[n]}" --advertise-client-urls "${urls[n]}"
  done
  await etcd0 find_etcd_leader "${urls[@]}"
}

# Sets `etcd` to the URL of the leader, which is the fastest node: the others forward writes to it.
find_etcd_leader() {
  local status
  for etcd in "$@"; do
    status=$(post "$etcd/v3/maintenance/status" '{}') || continue
    if [[ $status =~ \"member_id\":\"([0-9]+)\" &&
      $status == *"\"leader\":\"${BASH_REMATCH[1]}\""* ]]; then
      return 0
    fi
  done
  return 1
}

start_workerd() {
  local listen
  listen=127.0.0.1:$(free_port)
  workerd=http://$listen
  mkdir "$place/workerd"
  launch workerd workerd serve "$root/tests/bench/peers/wrangler.json" \
    --socket-addr "http=$listen" --data-dir "$place/workerd"
  await workerd post "$workerd/0" '{"by": 1}'
}

start_restate() {
  local ingress admin service modules
  ingress=$(free_port)
  admin=$(free_port)
  service=$(free_port)
  restate=http://127.0.0.1:$ingress
  launch restate env RESTATE_INGRESS__BIND_PORT="$ingress" RESTATE_ADMIN__BIND_PORT="$admin" \
    RESTATE_DISABLE_TELEMETRY=true restate-server --bind-ip 127.0.0.1 --bind-port "$(free_port)" \
    --listen-mode tcp --base-dir "$place/restate"
  # Node looks for packages beside the file.
  modules=$(realpath "$(command -v restate-server)")
  ln -s "${modules%/@restatedev/*}" "$place/node_modules"
  cp "$root/tests/bench/peers/virtual-object.mjs" "$place"
  launch virtual-object env PORT="$service" RESTATE_LOGGING=WARN node "$place/virtual-object.mjs"
  await restate post "http://127.0.0.1:$admin/deployments" \
    "{\"uri\": \"http://127.0.0.1:$service\"}"
  # Restate retries a failing handler without end, so a measurement would hang.
  await virtual-object post "$restate/Counter/0/increment" '{"by": 1}'
}

# Followed by the key of an actor, which the first call creates.
rivet_increment='/gateway/counter/action/increment?rvt-namespace=default&rvt-method=getOrCreate'
rivet_increment+='&rvt-runner=default&rvt-crash-policy=sleep&rvt-token=bench&rvt-key='

# The storage is set up as in Rivet's guide for a single instance.
start_rivet() {
  local data=$place/rivet settings=() service modules
  mkdir -p "$data"/{log,objects}
  for service in API_PEER METRICS GUARD; do
    new_address
    settings+=("RIVET__${service}__HOST=127.0.0.1" "RIVET__${service}__PORT=${address##*:}")
  done
  rivet=http://$address
  launch rivet env "${settings[@]}" RIVET__AUTH__ADMIN_TOKEN=bench RIVET__TELEMETRY__ENABLED=false \
    RIVET__STORAGE__LOG_DIRECTORY="$data/log" RIVET__STORAGE__AUTO_PROVISION_PARTITIONS=1 \
    RIVET__STORAGE__BALANCING__ENABLED=false \
    RIVET__OBJECT_STORAGE__PRIMARY__FILE_SYSTEM__PATH="$data/objects" rivet-engine
  await rivet curl --noproxy '*' --fail "$rivet/health"

  modules=$(realpath "$(command -v rivet-engine)")
  ln -s "${modules%/@rivetkit/*}" "$data/node_modules"
  cp "$root/tests/bench/peers/actor.mjs" "$data"
  launch actor env NODE_ENV=production RIVET_ENDPOINT="$rivet" RIVET_TOKEN=bench \
    node "$data/actor.mjs"
  await actor post "$rivet${rivet_increment}0" '{"args": [1]}'
}

# etcd expects base64. Four copies of a number are valid base64.
etcd_put="/v3/kv/put {\"key\":\"\$1\$1\$1\$1\",\"value\":\"MTIzNA==\"}"
etcd_increments() { load --objects "$counters" --post "$etcd_put"; }
etcd_wrk_increments() { wrk_load "$etcd_put"; }
workerd_increments() { load --objects "$counters" --post "/\$1 {\"by\":1}"; }
restate_increments() { load --objects "$counters" --post "/Counter/\$1/increment {\"by\":1}"; }
rivet_increments() { load --objects "$counters" --post "$rivet_increment\$1 {\"args\":[1]}"; }
# $1 is the kind of instance and of storage, such as fresh/durable.
floor_increments() { load --objects "$counters" --post "/$1/\$1 {\"by\": 1}"; }

# Starts PostgreSQL and runs the file $1 of this folder. The other arguments are options of psql.
start_postgres() {
  local data=$place/postgres/data user as_postgres=()
  mkdir "$place/postgres"
  # It refuses to run as root.
  if [[ $EUID -eq 0 ]]; then
    user=postgres
    id "$user" >/dev/null 2>&1 || user=nobody
    chown "$user" "$place/postgres"
    as_postgres=(setpriv "--reuid=$user" "--regid=$(id -g "$user")" --clear-groups --)
  fi
  PGPORT=$(free_port)
  export PGHOST=127.0.0.1 PGPORT PGUSER=postgres PGDATABASE=postgres
  "${as_postgres[@]}" initdb --pgdata="$data" --username=postgres --auth=trust --encoding=UTF8 \
    --locale=C >"$place/initdb.log" 2>&1 ||
    die_with_log "$place/initdb.log" "initdb failed"
  launch postgres "${as_postgres[@]}" postgres -D "$data" -c listen_addresses=127.0.0.1 \
    -c port="$PGPORT" -c unix_socket_directories=
  await postgres pg_isready
  psql --no-psqlrc --quiet --set=ON_ERROR_STOP=1 "${@:2}" --file="$root/tests/bench/peers/$1"
}

# Measures one round of PostgreSQL. The standard input is a script of pgbench.
postgres_load() {
  local output
  cat >"$place/load.pgbench"
  output=$(pgbench --no-vacuum --protocol=prepared --client="$clients" --jobs=2 --time="$seconds" \
    --file="$place/load.pgbench" 2>&1) ||
    die "pgbench failed" "$output"
  printf '%s\t0\t-\n' "$(sed -n 's/^tps = \([0-9.]*\).*/\1/p' <<<"$output")"
}

postgres_transfers() {
  local choice="random(1, $accounts)"
  [[ $zipf == 0 ]] || choice="random_zipfian(1, $accounts, $zipf)"
  postgres_load <<END
\\set source $choice
\\set target $choice
\\if :source = :target
\\set target :source % $accounts + 1
\\endif
SELECT transfer(:source, :target, 1);
END
}

postgres_reads() {
  postgres_load <<END
\\set id random(0, $objects - 1)
SELECT version, status, count FROM indexed WHERE id = :id;
END
}

postgres_pages() {
  postgres_load <<END
\\set first random(0, $objects - 1)
SELECT id, version FROM indexed WHERE status = 'open' AND count >= :first ORDER BY count LIMIT $page;
END
}

# $1 is the table.
postgres_additions() {
  postgres_load <<END
\\set id random(0, $written - 1)
\\set by random(0, $written - 1)
UPDATE $1 SET count = count + :by, version = version + 1 WHERE id = :id RETURNING count;
END
}
