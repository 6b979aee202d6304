# The comparison `signups`: clients register addresses that must be unique, in oprc and in
# PostgreSQL at SERIALIZABLE. `kind` is `constrained` for a unique index, or `checked` for a query
# before the write; it names the field and the method. `existing` is the number of users at the
# start. One in 32 registrations asks for the address of such a user, and is rejected.

declare -A signup_titles=([constrained]="a unique index" [checked]="check-then-insert")
# The random numbers of an address are below this number, which is the maximum of `oprc-bench`.
signup_numbers=1000000
signup_indexes='
[[class.index]]
name = "by-constrained"
fields = ["constrained"]
unique = true

[[class.index]]
name = "by-checked"
fields = ["checked"]'

# Records the number $2 of retries among $3 registrations of the system $1.
record_retries() {
  record "$1, ${signup_titles[$kind]}, $existing users: retries in 10,000 registrations" \
    $(($2 * 10000 / $3))
}

# Prints the numbers of the retried turns and of all calls of `server`.
retries_and_calls() {
  curl --noproxy '*' --silent --fail "$server/metrics" | awk '
    /^oprc_host_turns_(retried|yielded)_total/ { retries += $NF }
    /^oprc_host_turns_total/ { calls += $NF }
    END { printf "%d %d\n", retries, calls }'
}

# Registers new objects. $1 is the second number of each address, and $2 is the number of values
# that its first number can have. A round ends before `oprc-bench` repeats its 131,072 requests.
oprc_registrations() {
  load --objects "$signup_numbers" --requests 100000 \
    --call "User/\$1-\$2 register_$kind {\"first\": \$1, \"second\": $1, \"existing\": $2}"
}

oprc_signups() {
  local before after figures
  read -ra before < <(retries_and_calls)
  # The generator reports each round as an error, because some addresses are taken.
  figures=$(oprc_registrations "\$2" "$existing" 2>"$place/signups.log") ||
    die_with_log "$place/signups.log" "the registrations failed"
  read -ra after < <(retries_and_calls)
  record_retries oprc $((after[0] - before[0])) $((after[1] - before[1]))
  echo "$figures"
}

sql() { psql --no-psqlrc --tuples-only --no-align --set=ON_ERROR_STOP=1 --command "$1"; }

# Prints the processor time of PostgreSQL's processes, including those that have exited, in ticks of
# 10 ms. It waits until the processes of the clients have exited, so that each is counted once.
postgres_ticks() {
  local pid
  while pgrep --parent "$postgres_pid" --full 'postgres 127\.0\.0\.1' >/dev/null; do sleep 0.1; done
  for pid in "$postgres_pid" $(pgrep --parent "$postgres_pid"); do
    cat "/proc/$pid/stat" 2>/dev/null || true
  done | awk '{ sum += $14 + $15 + $16 + $17 } END { print sum }'
}

# Runs the script of `postgres_signups` with these options of pgbench. Sets `output`, and `ticks` to
# the processor time of the server.
run_pgbench() {
  ticks=$(postgres_ticks)
  output=$(pgbench --no-vacuum --protocol=prepared --client="$clients" --jobs=2 \
    --random-seed=rand --file="$place/load.pgbench" "$@" 2>&1) || die "pgbench failed" "$output"
  ticks=$(($(postgres_ticks) - ticks))
}

# Like `oprc_signups`, it counts only the registrations that have added a user. pgbench retries a
# transaction after a serialization failure. PostgreSQL starts a process for each client, so the
# figures leave out the first second, and the processor time of one transaction for each client.
postgres_signups() {
  local output ticks starting_ticks rows retries calls
  cat >"$place/load.pgbench" <<END
\\set id random($existing, 9000000000000000000)
\\set first random(0, $signup_numbers - 1)
\\set second random(0, $signup_numbers - 1)
SELECT register_$kind(:id, address(:first, :second, $existing));
END
  run_pgbench --transactions=1
  starting_ticks=$ticks
  rows=$(sql 'SELECT count(*) FROM member')
  run_pgbench --time=$((seconds + 2)) --progress=1 --max-tries=0
  rows=$(($(sql 'SELECT count(*) FROM member') - rows))
  ((rows > 0)) || die "PostgreSQL has registered no address" "$output"

  calls=$(sed -n 's/^number of transactions actually processed: \([0-9]*\).*/\1/p' <<<"$output")
  retries=$(sed -n 's/^total number of retries: //p' <<<"$output")
  record_retries PostgreSQL "$retries" "$calls"
  awk -v OFS='\t' -v calls="$calls" -v rows="$rows" -v ticks=$((ticks - starting_ticks)) '
    /^progress:/ && lines++ { sum += $4 }
    END { print sum / (lines - 1) * rows / calls, calls - rows, ticks * 1e7 / rows }' <<<"$output"
}

# Fails if an address has two owners. Random addresses hardly ever meet, so all clients first
# compete for a few new addresses. The generator's warm-up takes those, so its result is an error.
verify_signups() {
  local addresses duplicates
  seconds=0.5 oprc_registrations $((signup_numbers + 1)) 20 &>/dev/null || true
  addresses=$(python3 "$root/tests/bench/peers/addresses.py" "$server" "$kind")
  ((addresses > existing)) || die "the query has found only $addresses addresses"
  record "oprc, ${signup_titles[$kind]}, $existing users: distinct addresses at the end" \
    "$addresses"

  [[ -n $postgres_pid ]] || return 0
  duplicates=$(sql "SELECT count($kind) - count(DISTINCT $kind) FROM member")
  ((duplicates == 0)) || die "PostgreSQL has $duplicates duplicate addresses"
}

compare_signups() {
  local existing kind postgres_pid='' email="\"user\$1@example.com\""
  "$root/scripts/guests" tests/guests/signups
  for existing in "${user_counts[@]}"; do
    if installed postgres; then
      start_postgres signups.sql --set=existing="$existing"
      postgres_pid=${pids[-1]}
    fi
    start_oprc 0
    deploy User signups "$signup_indexes"
    create User "$existing" "{\"constrained\": $email, \"checked\": $email}" is_registered

    for kind in constrained checked; do
      add_postgres ", serializable" postgres_signups
      loads+=(oprc oprc_signups)
      compare_loads "Registrations by ${signup_titles[$kind]}, $existing users, $clients clients"
    done
    for kind in constrained checked; do verify_signups; done
    stop_servers
  done
}
