#!/usr/bin/env bash
# Sourced by the scripts that measure fermata's clients beside their peers. Call its functions from
# the repository root.

readonly node_directory=scripts/bench/node python_requirements=scripts/bench/python/requirements.txt
readonly python_venv=${CARGO_TARGET_DIR:-target}/bench/python

# install_node_packages DIRECTORY
install_node_packages() {
  [ "$1/node_modules" -nt "$1/package-lock.json" ] ||
    npm ci --prefix "$1" --ignore-scripts --no-audit --no-fund >&2
}

install_node_peers() {
  install_node_packages "$node_directory"
}

install_python_peers() {
  ! cmp --silent "$python_requirements" "$python_venv/requirements.txt" || return 0
  python3 -m venv --clear "$python_venv"
  "$python_venv/bin/pip" install --quiet --requirement "$python_requirements" >&2
  cp "$python_requirements" "$python_venv/requirements.txt"
}

# Builds the checkout's Node.js client, unless FERMATA_NODE_CLIENT names another.
build_node_client() {
  [ -z "${FERMATA_NODE_CLIENT:-}" ] || return 0
  install_node_packages clients/typescript
  npm run --prefix clients/typescript --silent build >&2
}
