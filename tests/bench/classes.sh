# The classes that tests/bench/compare measures, their servers, and their loads.

declare -A extensions=([rust]=rs [ts]=ts [python]=py)

# Deploys class $1. $2 is the name of a guest in Rust, or the path of a component. $3 has more
# settings of its manifest.
deploy() {
  local component=$2
  [[ $component == /* ]] || component=$out/guests/$2.wasm
  printf '[class]\nname = "%s"\n%s\n' "$1" "${3:-}" >"$place/$1.toml"
  "$oprc" deploy "$component" --manifest "$place/$1.toml" --server "$server" >/dev/null
}

# Creates $2 objects of class $1 with the fields $3. $4 is a method without arguments.
create() {
  say "creating $2 objects of $1"
  "$load_generator" --server "$server" --objects "$2" --clients 256 --requests 1 --rounds 1 \
    --create "$3" --call "$1/\$1 $4" >/dev/null
}

# Deploys class $1 with the settings $2, and creates its accounts.
create_accounts() {
  deploy "$1" account "${2:-}"
  create "$1" "$accounts" '{"balance": 1000000}' balance
}

# Like `deploy`, for a counter. It creates the objects, because reads of missing ones are faster.
deploy_counter() {
  deploy "$1" "$2" $'readonly = ["value"]\n'"${3:-}"
  create "$1" "$counters" '{"count": 0}' value
}

# Builds classes in a new project $1 in language $2, with the SDK that `oprc` contains. Each further
# argument is a source file, and gives a component with its name. Sets `components` to their folder,
# which is kept until the binary or a source changes.
build_classes() {
  local name=$1 language=$2 sources=("${@:3}") checksum source
  local project=$place/$prefix$name-$language
  components=$cache/bench/$prefix$name-$language
  checksum=$(cat "$oprc" "${sources[@]}" | cksum)
  [[ $(cat "$components/.checksum" 2>/dev/null) != "$checksum" ]] || return 0

  say "building the $name of $build in $language"
  rm -rf "$components"
  mkdir -p "$components" "$project"
  (
    cd "$project"
    "$oprc" new "$name" --lang "$language"
    cd "$name"
    for source in "${sources[@]}"; do
      "build_$language" "$source"
      source=${source##*/}
      mv "target/$name.wasm" "$components/${source%.*}.wasm"
    done
  ) >/dev/null
  echo "$checksum" >"$components/.checksum"
}

# These three build the source $1 in the current project, as target/$name.wasm.
build_ts() {
  [[ -d node_modules ]] || npm install --silent --no-fund --no-audit --prefer-offline --omit=dev
  cp "$1" src/index.ts
  node_modules/.bin/oprc-sdk build
}

build_python() {
  python_tools "$cache/bench/venv" "$(grep '^componentize-py' requirements.txt)" tzdata
  cp "$1" app.py
  "$cache/bench/venv/bin/python" -m oprc_sdk.build
}

build_rust() {
  local built=$cache/bench/rust
  cp "$1" src/lib.rs
  mkdir -p target
  cargo build --quiet --release --target wasm32-wasip2 --target-dir "$built"
  cp "$built/wasm32-wasip2/release/$name.wasm" target
}

# Builds tests/bench/counters in the language $1: sync.wasm, and in TypeScript async.wasm.
build_counters() {
  build_classes counter "$1" "$root/tests/bench/counters"/*."${extensions[$1]}"
}

# Builds tests/bench/board in the language $1, as board.wasm.
build_board() { build_classes board "$1" "$root/tests/bench/board/board.${extensions[$1]}"; }

# Starts the server of kind `host`, one process with the class Counter.
start_counter_host() {
  start_oprc 0
  name_server host
  deploy_counter Counter counter
}

# Starts three hosts with the class Counter. Their own gateways are the server of kind `hosts`, and
# a separate one is that of kind `gateway`.
start_counter_cluster() {
  start_oprc 3
  name_server hosts
  start_gateway
  name_server gateway
  deploy_counter Counter counter
}

# Runs the load $1... with the largest number of counters, so that a warm-up creates many of them.
on_all_counters() { counters=${counter_counts[-1]} "$@"; }

# In these two, $1 is the class. The other arguments are options of `oprc-bench`.
oprc_increments() { load --objects "$counters" --call "$1/\$1 increment {\"by\": 1}" "${@:2}"; }
oprc_values() { load --objects "$counters" --call "$1/\$1 value" "${@:2}"; }

oprc_fields() { load --objects "$counters" --get "/api/v1/classes/$1/objects/\$1/fields/count"; }
oprc_hot_increments() { counters=1 oprc_increments Counter; }
oprc_wrk_increments() {
  wrk_load "/api/v1/classes/Counter/objects/\$1/invoke/increment {\"by\": 1}"
}

echoes() { load --raw --post "$1 $(printf '%064d' 0)"; }
oprc_echoes() { echoes /api/v1/classes/Echo/functions/echo; }

oprc_transfers() {
  load --objects "$accounts" --zipf "$zipf" \
    --call "$1/\$1 transfer {\"to\": \"\$2\", \"amount\": 1}"
}
