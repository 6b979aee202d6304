# Comparisons with PostgreSQL: transactions and queries.

start_accounts() {
  start_oprc 0
  name_server host
  create_accounts Atomic 'atomic = ["transfer"]'
}

# Adds the load $2... of PostgreSQL, if that is installed. $1 follows its name.
add_postgres() {
  if command -v postgres >/dev/null; then loads+=("PostgreSQL $(version postgres)$1" "${*:2}"); fi
}

add_transfers() {
  add_postgres ", stored function" postgres_transfers
  add_builds host ", atomic, 16 partitions" oprc_transfers Atomic
}

compare_transfers() {
  if installed postgres; then start_postgres accounts.sql --set=accounts="$accounts"; fi
  for_each_build start_accounts
  add_transfers
  zipf=0 warm_up_loads

  add_transfers
  zipf=0 compare_loads "Transfers between $accounts accounts, $clients clients"
  add_transfers
  zipf=1.5 compare_loads "The same, with accounts chosen by Zipf's law (1.5)"
}

# The client withdraws and then deposits, so two requests are one transfer.
oprc_plain_transfers() {
  load --objects "$accounts" --zipf "$zipf" --call "NotAtomic/\$1 withdraw {\"amount\": 1}" \
    --call "NotAtomic/\$2 deposit {\"amount\": 1}" |
    awk '{ printf "%f\t%d\t%d\n", $1 / 2, $2, $3 * 2 }'
}

compare_transfer_kinds() {
  local kinds=(
    "oprc, atomic, 16 partitions" "oprc_transfers Atomic"
    "oprc, atomic, one partition" "oprc_transfers OnePartition"
    "oprc, durable, not atomic" "oprc_transfers NotAtomic"
    "oprc, two calls of the client" oprc_plain_transfers
  )
  start_oprc 0
  create_accounts Atomic 'atomic = ["transfer"]'
  create_accounts OnePartition $'atomic = ["transfer"]\ngrid = { partitions = 1, replicas = 1 }'
  create_accounts NotAtomic
  zipf=0 compare_loads "Kinds of transfers, $clients clients" "${kinds[@]}"
  zipf=1.5 compare_loads "Kinds of transfers, with Zipf's law (1.5)" "${kinds[@]}"
}

create_counters() { create "$1" "$2" "{\"status\": \"open\", \"count\": \$1}" value; }

oprc_reads() { load --objects "$objects" --get "/api/v1/classes/Indexed/objects/\$1"; }

oprc_pages() {
  load --objects "$objects" \
    --get "/api/v1/classes/Indexed/objects?where=status%3Dopen&where=count%3E%3D\$1&order=count&limit=$page"
}

# Each round sends the same requests. They add to the field instead of setting it, so that its row
# in the index always moves.
oprc_additions() { load --objects "$written" --call "$1/\$1 increment {\"by\": \$2}"; }

start_queries() {
  start_oprc 0
  name_server host
  deploy Indexed counter $'[[class.index]]\nname = "by-status"\nfields = ["status", "count"]'
  deploy Plain counter
  await oprc "$oprc" ls Indexed --server "$server" --count # fails until the index is built
  create_counters Indexed "$objects"
  create_counters Plain "$written"
}

compare_queries() {
  # Writes go to the same number of objects in both classes. The plain class has only these, which
  # halves the time to create them.
  local written=$((objects < 100000 ? objects : 100000)) page=50
  if installed postgres; then
    start_postgres counters.sql --set=objects="$objects" --set=written="$written"
  fi
  for_each_build start_queries

  add_postgres ", first page of a query" postgres_pages
  add_builds host ", first page of a query" oprc_pages
  add_postgres ", read of one row" postgres_reads
  add_builds host ", read of one object" oprc_reads
  clients=1 compare_loads "Reads and pages of $page among $objects objects, 1 client"

  add_postgres ", indexed table" postgres_additions indexed
  add_builds host ", indexed class" oprc_additions Indexed
  add_postgres ", plain table" postgres_additions plain
  add_builds host ", plain class" oprc_additions Plain
  compare_loads "Durable increments of $written objects, $clients clients"
}

# These search the $1 people for the words $2..., and return the first 20 names.
oprc_searches() {
  local IFS=+
  load --get "/api/v1/classes/People$1/objects?where=name~%3D${*:2}&field=name&limit=20"
}

postgres_searches() {
  local words
  printf -v words ' & %s:*' "${@:2}"
  postgres_load <<END
SELECT id, name FROM people$1 WHERE words @@ to_tsquery('simple', '${words# & }') ORDER BY id LIMIT 20;
END
}

compare_search() {
  local people=$root/tests/bench/peers/people.py sizes=(10000 100000) size words
  if installed postgres; then
    start_postgres people.sql
    for size in "${sizes[@]}"; do
      python3 "$people" "$size" --tsv | psql --no-psqlrc --quiet --set=ON_ERROR_STOP=1 \
        --command 'COPY people FROM STDIN' --command "CALL index_people('people$size')"
    done
  fi

  start_oprc 0
  for size in "${sizes[@]}"; do
    deploy "People$size" kv $'[[class.index]]\nname = "search"\nfields = ["name"]\nwords = ["name"]'
    python3 "$people" "$size" | "$oprc" class import "People$size" - --server "$server" >/dev/null
  done

  # A common and a rare word; a common beginning; two common words that few objects share.
  for words in 'ben quig' ben 'ben le'; do
    for size in "${sizes[@]}"; do
      add_postgres ", $size rows" postgres_searches "$size" "$words"
      loads+=("oprc, $size objects" "oprc_searches $size $words")
    done
    clients=1 compare_loads "The first 20 results of a search for '$words', 1 client"
  done
}
