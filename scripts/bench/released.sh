#!/usr/bin/env bash
# Sourced by the scripts that compare the working tree with a released binary.

# The default release: the baseline of the published benchmarks.
readonly release=19237e4

# build_release PROFILE FILE [COMMIT]
# Builds a release from git history with a cargo profile (dev or release). Call it from the
# repository root.
build_release() {
  local profile=$1 binary=$2 commit=${3:-$release}
  if ! git cat-file -e "$commit^{commit}" 2> /dev/null; then
    echo "${0##*/}: commit $commit is not in this clone;" \
      "run 'git fetch --unshallow' or pass a prebuilt binary (see --help)" >&2
    exit 2
  fi
  echo "building $commit" >&2
  local source=$binary.source
  mkdir -p "$source"
  git archive "$commit" | tar -x -C "$source"
  # A separate target directory keeps cargo from mixing the two versions' artifacts.
  (cd "$source" && CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0 "${CARGO:-cargo}" build \
    --quiet --locked --profile "$profile" --package fermata --target-dir target)
  mv "$source/target/${profile/dev/debug}/fermata" "$binary"
  rm -rf "$source"
}
