# What the hidden commands of the guide use; see guide_commands.rs.
# shellcheck shell=bash
export PATH=$PWD/target:$PATH

# Also fails if the server responds with an error. The guide shows 412 on purpose.
curl() {
  command curl --silent --show-error --write-out '%{stderr}%{http_code}' "$@" 2>status.txt &&
    [[ $(<status.txt) == @(2??|412) ]]
}

# Repeats a command until it succeeds, for at most a minute.
eventually() {
  local end=$((SECONDS + 60))
  until "$@"; do
    ((SECONDS < end)) || return
    sleep 0.1
  done
}

# Waits for the server that was started last.
ready() {
  server=$!
  eventually oprc ready
}

start() {
  (umask 077 && printf '%064d' 1 >secrets-key)
  share_compiled_code
  oprc up --secrets-key-file secrets-key "$@" &
  ready
}

start_with_keys() {
  start --auth && export OPRC_KEY_FILE=$PWD/.oprc/root-key
}

# Starts a server, and three more hosts with these flags.
start_with_hosts() {
  local port
  start --mesh-listen tcp/127.0.0.1:7447 || return
  for port in 7448 7449 7450; do
    oprc host --data-dir "host-$port" --secrets-key-file secrets-key \
      --mesh-listen "tcp/127.0.0.1:$port" --join tcp/127.0.0.1:7447 "$@" &>"host-$port.log" &
  done
  eventually has_live_hosts 4
}

has_live_hosts() {
  (($(oprc status | grep -c ' alive ') == $1))
}

stop() {
  kill "$server" && wait "$server"
}

# Gives a component another digest, by an empty custom section.
change() {
  printf '\0\2\1x' >>"$1"
}

# Deploys a folder of guest-examples.
example() {
  oprc deploy --no-build --manifest "guest-examples/$1/oprc.toml" "${@:2}"
}

# Deploys a class whose methods do nothing.
empty_class() {
  oprc deploy empty.wasm --class "$@"
}

# cargo-component asks the first rustc in PATH for its targets, so that of scripts/wasm-targets
# comes first, if it exists.
prepare_cargo() {
  PATH=${BASH_SOURCE[0]%/tests/*}/.cargo/wasm-sysroot/bin:$PATH
}
