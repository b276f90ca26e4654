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
  # With the working tree's dev profile and the default members' features, the release reuses the
  # dependencies that the working tree has built.
  sed -i '/^\[profile.dev.package\]/,/^$/d' "$source/Cargo.toml"
  { echo; sed -n '/^\[profile.dev.package\]/,/^$/p' Cargo.toml; } >> "$source/Cargo.toml"
  local dependencies
  dependencies=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
  # A workspace wrapper, even `env`, changes the artifacts' hashes, so the two versions cannot mix.
  (cd "$source" && CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0 RUSTC_WORKSPACE_WRAPPER=env \
    CARGO_BUILD_BUILD_DIR=$dependencies "${CARGO:-cargo}" build \
    --quiet --locked --profile "$profile" --bin fermata --target-dir target)
  mv "$source/target/${profile/dev/debug}/fermata" "$binary"
  rm -rf "$source"
}
