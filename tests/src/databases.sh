#!/usr/bin/env bash
# Runs PostgreSQL and Redis on loopback for databases.rs. They end when this script is killed.
#   databases.sh EMPTY_FOLDER POSTGRES_PROGRAMS PASSWORD POSTGRES_PORT REDIS_PORT REDIS_TLS_PORT
set -euo pipefail
cd "$1"
programs=$2 password=$3 postgres_port=$4 redis_port=$5 redis_tls_port=$6

issue=(openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256)
"${issue[@]}" -subj /CN=authority -keyout ca.key -out ca.pem
"${issue[@]}" -subj /CN=localhost -keyout server.key -out server.pem -CA ca.pem -CAkey ca.key \
  -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost,IP:127.0.0.1
echo "$password" >password

run=(setpriv --pdeathsig INT)
# PostgreSQL refuses to run as root.
if [[ $(id -u) -eq 0 ]]; then
  chown --recursive nobody .
  run+=(--reuid nobody --regid "$(id -g nobody)" --clear-groups)
fi

# Redis is one program, whose name decides what it does. Debian's package redis-tools has it under
# this name, and no service.
ln -s "$(command -v redis-check-rdb)" redis-server
"${run[@]}" ./redis-server --bind 127.0.0.1 --port "$redis_port" --requirepass "$password" \
  --save '' --tls-port "$redis_tls_port" --tls-cert-file server.pem --tls-key-file server.key \
  --tls-auth-clients no &

"${run[@]}" "$programs/initdb" --username postgres --pwfile password --auth scram-sha-256 \
  --encoding UTF8 --no-locale --no-sync data
"${run[@]}" "$programs/postgres" -D data -h 127.0.0.1 -p "$postgres_port" -k '' -c fsync=off \
  -c ssl=on -c ssl_cert_file=../server.pem -c ssl_key_file=../server.key &
wait -n
