#!/bin/sh
# The command `oprc` of the npm package. The binary replaces this process, so it has the caller's
# signals, terminal and exit status.
#
# `process.execve` of Node.js is experimental. As a parent that forwards signals, Node.js would
# deliver Ctrl-C twice, and a second signal stops a server without draining.
binary=$(node "$(dirname "$(readlink -f "$0")")/binary_path.js" </dev/null) && exec "$binary" "$@"
