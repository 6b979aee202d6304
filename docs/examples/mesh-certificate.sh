#!/usr/bin/env bash
# Creates the certificate of a Zenoh client for the quic/ endpoints of a mesh: ca.pem, client.pem
# and client.key in the current folder. It needs Python 3 and OpenSSL 3.
#   mesh-certificate.sh MESH_SECRET_FILE
set -euo pipefail
umask 077

authority_key=$(mktemp)
trap 'rm -f "$authority_key"' EXIT
# The same Ed25519 key that each process derives: see mesh/src/transport/derived_certificates.rs.
python3 - "${1:?name the file with the mesh secret}" >"$authority_key" <<'END'
import hmac, sys
secret = open(sys.argv[1], "rb").read().strip()
seed = hmac.digest(secret, b"oprc mesh certificate authority 1", "sha256")
sys.stdout.buffer.write(bytes.fromhex("302e020100300506032b657004220420") + seed)
END

openssl req -x509 -days 3650 -key "$authority_key" -subj "/CN=oprc mesh authority" -out ca.pem
openssl req -x509 -days 3650 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -CA ca.pem \
  -CAkey "$authority_key" -subj "/CN=oprc mesh client" -addext basicConstraints=critical,CA:FALSE \
  -keyout client.key -out client.pem
