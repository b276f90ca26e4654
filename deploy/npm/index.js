"use strict";

const path = require("node:path");
const { peerDependenciesMeta, version } = require("./package.json");

function binaryPath() {
  const platform = `${process.platform}-${process.arch}`;
  const name = `fermata-server-${platform}`;
  if (!(name in peerDependenciesMeta)) {
    throw new Error(`fermata-server has no binary for ${platform}; build one with cargo`);
  }
  const advice = `install the file ${name}-${version}.tgz`;
  let manifest;
  try {
    manifest = require.resolve(`${name}/package.json`);
  } catch (cause) {
    throw new Error(`the package ${name}, which has the binary, is missing; ${advice}`, { cause });
  }
  const installed = require(manifest).version;
  if (installed !== version) {
    throw new Error(`${name} is ${installed}, but fermata-server is ${version}; ${advice}`);
  }
  return path.join(path.dirname(manifest), "bin", "fermata");
}

exports.binaryPath = binaryPath;
