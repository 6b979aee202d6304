#!/usr/bin/env bash
# Starts `oprc up`, generates the messages from the .proto files, and runs client.py in a virtual
# environment. Argument: the component of guest-examples/counter. The binary is $OPRC, by default
# target/oprc.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../../.." && pwd)
oprc=${OPRC:-$root/target/oprc}
component=${1:?usage: run.sh COUNTER.wasm}
port=${PORT:-18080}
work=$(mktemp -d)
server=

cleanup() {
  if [[ -n $server ]]; then
    kill "$server" 2>/dev/null || true
    wait "$server" 2>/dev/null || true
  fi
  rm -rf "$work"
}
trap cleanup EXIT

python3 -m venv "$work/venv"
"$work/venv/bin/pip" install --quiet --requirement "$here/requirements.txt"
"$work/venv/bin/python" -m grpc_tools.protoc --proto_path="$root/gateway/proto" \
  --python_out="$work" --grpc_python_out="$work" "$root"/gateway/proto/oprc/v1/*.proto

"$oprc" up --listen "127.0.0.1:$port" --data-dir "$work/data" >"$work/log" 2>&1 &
server=$!
until curl --silent --fail "http://127.0.0.1:$port/readyz" >/dev/null; do
  kill -0 "$server" 2>/dev/null || {
    cat "$work/log" >&2
    exit 1
  }
  sleep 0.2
done
curl --silent --show-error --fail --header 'content-type: application/wasm' \
  --upload-file "$component" "http://127.0.0.1:$port/api/v1/classes/Counter" >/dev/null
PYTHONPATH="$work" "$work/venv/bin/python" "$here/client.py" "127.0.0.1:$port"
