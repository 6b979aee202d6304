# The comparison of ordinary work: the class of tests/bench/board in each language, and in workerd.

boards=10
declare -A board_classes=([rust]=Rust [ts]=TypeScript [python]=Python)

# Prints the arguments of `savePlan`: 20 KB in 20 sections of 10 items.
plan() {
  python3 -S -c '
import json
item = lambda n: {"text": f"{n:x>35}", "done": n % 2 == 0, "estimate": n + 0.5, "labels": ["ui", "later"]}
sections = [{"name": f"Section {n}", "items": list(map(item, range(10)))} for n in range(20)]
print(json.dumps([sections], separators=(",", ":")))'
}

# Starts the server of the kind $1, with the board in that language.
start_board() {
  local board
  build_board "$1"
  prefix=$prefix$1- start_oprc 0
  name_server "$1"
  deploy Board "$components/board.wasm" $'[[class.index]]\nname = "by-team"\nfields = ["team", "title"]'
  for ((board = 0; board < boards; board++)); do
    "$oprc" invoke "Board/$board" addCards '[300]' --server "$server" >/dev/null
  done
  "$load_generator" --server "$server" --objects 1000 --requests 1 --rounds 1 --clients 64 \
    --create "{\"title\": \"Board \$1\", \"team\": \"red\", \"visits\": 7}" \
    --call "Board/listed\$1 view" >/dev/null
}

start_workerd_boards() {
  local board
  for ((board = 0; board < boards; board++)); do post "$workerd/board/$board/addCards" '[300]'; done
  post "$workerd/board/0/addBoards" '[1000]'
}

# In these two, $1 is a method, and $2 the function that prints its arguments.
oprc_work() { load --objects "$boards" --call "Board/\$1 $1 $($2)"; }
workerd_work() { load --objects "$boards" --post "/board/\$1/$1 $($2)"; }

nothing() { echo '[]'; }
card() { echo "[\"c\$2\"]"; }
team() { echo '["red"]'; }

# Compares method $2 with the arguments $3 under the title $1.
compare_method() {
  local language
  for language in "${languages[@]}"; do
    add_builds "$language" ", ${board_classes[$language]}" oprc_work "$2" "$3"
  done
  add_load workerd "workerd $(version workerd)" workerd_work "$2" "$3"
  compare_loads "$1, $clients clients"
}

compare_work() {
  local language clients=8
  installed npm || return 0
  for language in "${languages[@]}"; do for_each_build start_board "$language"; done
  start_peer workerd workerd
  [[ ! -v urls_of[workerd] ]] || start_workerd_boards

  compare_method "The view of a board with 300 cards" view nothing
  compare_method "A moved card" moveCard card
  compare_method "20 KB of nested arguments, stored" savePlan plan
  boards=1 compare_method "A query of 50 objects with three fields" boardsOf team
}
