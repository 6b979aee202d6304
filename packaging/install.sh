#!/bin/sh
# Installs oprc from the files of a release, after it has checked the archive against SHA256SUMS.
#   sh install.sh [RELEASE]    RELEASE is a folder or its URL; by default the folder of this script
#   OPRC_INSTALL_DIR           where the program goes; by default ~/.local/bin
set -eu

die() {
  printf 'error: %s\n' "$1" >&2
  exit 1
}

# Copies file $1 of the release into the temporary folder.
fetch() {
  case $release in
  *://*)
    curl --fail --silent --show-error --location --proto '=https,file' \
      --output "$work/$1" "$release/$1"
    ;;
  *) cp "$release/$1" "$work/$1" ;;
  esac || die "cannot read $1 from $release"
}

# The last line calls this function, so that an incomplete download of the script does nothing.
main() {
  release=${1:-$(dirname "$0")}
  destination=${OPRC_INSTALL_DIR:-$HOME/.local/bin}
  case $release in
  -*) die "usage: [OPRC_INSTALL_DIR=FOLDER] sh install.sh [FOLDER_OR_URL_OF_RELEASE]" ;;
  esac

  platform=$(uname -sm)
  case $platform in
  'Linux x86_64' | 'Linux aarch64') processor=${platform#Linux } ;;
  *)
    advice="use a Linux container or virtual machine"
    die "oprc runs on Linux on x86-64 or arm64, but this is $platform; $advice"
    ;;
  esac

  # The temporary folder is beside the program: /tmp may forbid running programs, and a rename can
  # replace a program that is running.
  { mkdir -p "$destination" && work=$(mktemp -d "$destination/.oprc.XXXXXX"); } ||
    die "cannot write to $destination; set OPRC_INSTALL_DIR to another folder"
  trap 'rm -rf "$work"' EXIT
  trap 'exit 1' HUP INT TERM

  fetch SHA256SUMS
  checksum=$(grep -m 1 "  oprc-[^/ ]*-linux-$processor\.tar\.gz\$" "$work/SHA256SUMS") ||
    die "$release has no archive for $platform"
  archive=${checksum##* }
  fetch "$archive"
  [ "$(cd "$work" && sha256sum "$archive")" = "$checksum" ] ||
    die "the checksum of $archive is wrong; nothing was installed"

  tar -xzf "$work/$archive" -C "$work" --no-same-owner
  program=$work/${archive%.tar.gz}/oprc
  version=$("$program" --version) ||
    die "oprc does not run here: it needs glibc and libstdc++ as in Ubuntu 22.04, Debian 12 or newer"
  mv -f "$program" "$destination/"

  echo "installed $version as $destination/oprc"
  case :$PATH: in
  *":$destination:"*) ;;
  *) echo "add it to your PATH: export PATH=\"$destination:\$PATH\"" ;;
  esac
}

main "$@"
