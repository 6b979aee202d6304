# Functions and paths that the scripts share. Source this file, do not run it.
#
# This file and the scripts of `make build`, `make demo`, `make cluster` and `make image` also run
# on macOS, which has bash 3.2 and BSD tools. `scripts/lint shell` lists and checks them. With
# `set -u`, bash 3.2 fails on an empty array, so write ${array[@]+"${array[@]}"} if it can be empty.
# shellcheck shell=bash
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

# The scripts publish target/oprc and target/guests/*.wasm. .cargo/local.toml may move everything
# else.
unset CARGO_TARGET_DIR
out=$root/target
# Tools, and the build folder of guests. All clones share them.
cache=${XDG_CACHE_HOME:-$HOME/.cache}/oprc

# rustup installs its programs here; a shell that was opened before the installation does not have
# it in PATH.
[[ ! -d $HOME/.cargo/bin ]] || PATH=$PATH:$HOME/.cargo/bin
# A clang++ that compiles RocksDB in half the time.
PATH=$root/scripts/toolchain:$PATH

say() { printf '%s\n' "$*" >&2; }
die() {
  say "error: $1"
  shift
  for line in "$@"; do say "$line"; done
  exit 1
}

# Whether an unquoted pattern matches a file.
exists() { [[ -e $1 ]]; }

# Prints a command as it would be typed, then runs it.
show() {
  local word line=
  for word in "$@"; do
    [[ $word =~ ^[A-Za-z0-9_./:=-]+$ ]] || word="'$word'"
    line+=" $word"
  done
  printf '\n$%s\n' "$line"
  "$@"
}

# Installs the npm packages $2..., which name their versions, into folder $1 unless they are there.
npm_tool() {
  local place=$1
  shift
  [[ $(cat "$place/.tool" 2>/dev/null) != "$*" ]] || return 0
  say "setting up ${place##*/}"
  npm install --silent --no-fund --no-audit --no-save --prefix "$place" "$@" &&
    printf '%s\n' "$*" >"$place/.tool"
}

# Installs the Python packages $2..., which name their versions, into a virtual environment in
# folder $1 unless they are there.
python_tools() {
  local venv=$1
  shift
  [[ $(cat "$venv/.tools" 2>/dev/null) != "$*" ]] || return 0
  say "setting up $*"
  python3 -m venv --clear "$venv" &&
    "$venv/bin/pip" install --quiet --disable-pip-version-check "$@" &&
    printf '%s\n' "$*" >"$venv/.tools"
}

# Puts program $1 on PATH. If it is missing, micromamba installs the conda-forge packages $2...,
# which name their versions, into the cache. Without micromamba, the function says what to install,
# and fails.
conda_tool() {
  local program=$1 prefix=$cache/$1
  shift
  ! command -v "$program" >/dev/null || return 0
  if [[ $(cat "$prefix/.tools" 2>/dev/null) != "$*" ]]; then
    if ! command -v micromamba >/dev/null; then
      say "$program is missing: install it ($*)," \
        "or install micromamba, with which this script gets it from conda-forge"
      return 1
    fi
    say "setting up $*"
    rm -rf "$prefix"
    micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge \
      "$@" >&2 || return 1
    printf '%s\n' "$*" >"$prefix/.tools"
  fi
  PATH=$PATH:$prefix/bin
}

# Whether a process listens on address $1.
busy() { (exec 3<>"/dev/tcp/${1%:*}/${1##*:}") 2>/dev/null; }

# Waits for an exclusive lock on file $1, and holds it on descriptor 9 until the script exits.
lock_file() {
  exec 9>"$1"
  if command -v flock >/dev/null; then
    flock 9 # Linux only
  else
    perl -MFcntl=:flock -e 'flock STDOUT, LOCK_EX or die "cannot lock $ARGV[0]: $!\n"' "$1" >&9
  fi
}

# Starts the command $2... in the background, and appends its output to log $1. $! is its process
# id. The process survives Ctrl-C and the end of the terminal: job control gives it a process group
# of its own, and it ignores SIGHUP.
detach() {
  local log=$1
  shift
  set -m
  (trap '' HUP && exec "$@") </dev/null >>"$log" 2>&1 &
  set +m
  disown
}

# Prints the name of the program that process $1 runs. A small Linux system has no ps, and macOS has
# no /proc.
program_of() {
  local program
  program=$(cat "/proc/$1/comm" 2>/dev/null || ps -ww -o comm= -p "$1" 2>/dev/null) || true
  echo "${program##*/}"
}

# Prints the process id in file $1, if an oprc process with this id is running.
running_pid() {
  local pid
  pid=$(cat "$1" 2>/dev/null) && [[ -n $pid && $(program_of "$pid") == oprc ]] || return 1
  # A killed process takes a moment to release its ports and files. On Linux, it keeps its name
  # meanwhile, and SIGKILL is bit 8 of its pending signals.
  grep -qsE '^ShdPnd:.*[13579bdf]..$' "/proc/$pid/status" || { echo "$pid" && return 0; }
  for _ in {1..100}; do
    [[ $(grep -csE '^(State:.Z|Threads:.1$)' "/proc/$pid/status") == [01] ]] || break
    sleep 0.1
  done
  return 1
}

# Sends SIGTERM to process $1 and waits up to 30 s until it exits.
stop_pid() {
  kill -TERM "$1" 2>/dev/null || return 0
  for _ in {1..300}; do
    kill -0 "$1" 2>/dev/null || return 0
    sleep 0.1
  done
  die "process $1 did not exit within 30 s"
}

# Waits until the server on address $1 is ready. The other arguments are pairs: the id and the log
# of each process that it needs.
await_ready() {
  local address=$1 i
  shift
  local processes=("$@")
  for _ in {1..600}; do
    if curl --noproxy '*' --silent --fail --output /dev/null --max-time 2 \
      "http://$address/readyz"; then
      return 0
    fi
    for ((i = 0; i < ${#processes[@]}; i += 2)); do
      kill -0 "${processes[i]}" 2>/dev/null ||
        die_with_log "${processes[i + 1]}" "a process exited before the server was ready"
    done
    sleep 0.1
  done
  die_with_log "${processes[${#processes[@]} - 1]}" "the server is not ready after 60 s"
}

# Prints the end of log $1 and exits; $2 is the reason.
die_with_log() {
  tail -n 20 "$1" >&2
  die "$2; its log is $1"
}

# Exits if another process uses address $1. A server that was stopped just before has 5 s to release
# it. The other arguments are the advice.
require_free() {
  local address=$1
  shift
  for _ in {1..50}; do
    busy "$address" || return 0
    sleep 0.1
  done
  die "another process listens on $address" "$@"
}

# Prints a free loopback port, below the ephemeral ports of the kernel and above the ports of the
# tests.
free_port() {
  local port
  for _ in {1..100}; do
    port=$((30000 + RANDOM % 2700))
    (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null || { echo "$port" && return 0; }
  done
  die "no free port"
}

# Builds oprc. OPRC_BINARY names an existing binary to use instead of a build.
build_oprc() {
  if [[ -n ${OPRC_BINARY:-} ]]; then
    mkdir -p "$out"
    ln -sfn "$OPRC_BINARY" "$out/oprc"
  else
    "$root/scripts/setup"
    say "building oprc" \
      "(the first build compiles RocksDB and Cranelift: 20 to 25 minutes on two cores)"
    "$root/scripts/build"
  fi
}

# Builds oprc and the counter class.
build_demo() {
  build_oprc
  say "building guest-examples/counter"
  "$root/scripts/guests" counter
}

# Deploys the counter class. $1 is the target of make: `demo` or `cluster`.
deploy_counter() {
  show oprc deploy target/guests/counter.wasm --manifest guest-examples/counter/oprc.toml ||
    die "the counter was not deployed" \
      "if the server has an older counter, delete its data: make $1-stop && rm -r .oprc-$1"
}
