#!/usr/bin/env bash
# Sourced by the scripts that compare the working tree with the released binary.

readonly release=19237e4

# build_release PROFILE FILE
# Builds the release from git history with a cargo profile (dev or release). Call it from the
# repository root.
build_release() {
  local profile=$1 binary=$2
  if ! git cat-file -e "$release^{commit}" 2> /dev/null; then
    echo "${0##*/}: commit $release is not in this clone;" \
      "run 'git fetch --unshallow' or set FERMATA_RELEASED_BIN" >&2
    exit 2
  fi
  echo "building $release" >&2
  local source=$binary.source
  mkdir -p "$source"
  git archive "$release" | tar -x -C "$source"
  # A separate target directory keeps cargo from mixing the two versions' artifacts.
  (cd "$source" && CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0 "${CARGO:-cargo}" build \
    --quiet --locked --profile "$profile" --package fermata --target-dir target)
  mv "$source/target/${profile/dev/debug}/fermata" "$binary"
  rm -rf "$source"
}
