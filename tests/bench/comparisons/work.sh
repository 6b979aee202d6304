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

# Views of one board with so many different arguments that each call misses the memoized results.
oprc_first_views() { load --objects 1000000 --call "Board/0 view [\$1]"; }
workerd_first_views() { load --objects 1000000 --post "/board/0/view [\$1]"; }

# Each client moves a card, and then views that board 20 times. $1 is the option of `oprc-bench` for
# a request, and $2 is the beginning of each request.
mostly_views() {
  local view requests=("$1" "$2moveCard $(card)")
  for ((view = 0; view < 20; view++)); do requests+=("$1" "$2view []"); done
  load --objects "$boards" "${requests[@]}"
}
oprc_mostly_views() { mostly_views --call "Board/\$1 "; }
workerd_mostly_views() { mostly_views --post "/board/\$1/"; }

card() { echo "[\"c\$2\"]"; }
team() { echo '["red"]'; }

# Compares the loads oprc_$2 and workerd_$2 under the title $1. They get the other arguments.
compare_board() {
  local language
  for language in "${languages[@]}"; do
    add_builds "$language" ", ${board_classes[$language]}" "oprc_$2" "${@:3}"
  done
  add_load workerd "workerd $(version workerd)" "workerd_$2" "${@:3}"
  compare_loads "$1, $clients clients"
}

compare_work() {
  local language clients=8
  installed npm || return 0
  for language in "${languages[@]}"; do for_each_build start_board "$language"; done
  start_peer workerd workerd
  [[ ! -v urls_of[workerd] ]] || start_workerd_boards

  compare_board "The view of a board with 300 cards, 20 reads for each write" mostly_views
  compare_board "The view of a board with 300 cards, a cache miss" first_views
  compare_board "A moved card" work moveCard card
  compare_board "20 KB of nested arguments, stored" work savePlan plan
  boards=1 compare_board "A query of 50 objects with three fields" work boardsOf team
}
