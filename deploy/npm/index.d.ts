/**
 * Returns the absolute path of the `fermata` binary.
 *
 * @throws If this platform's package, such as `fermata-server-linux-x64`, is missing or has another
 * version, or if there is no package for this platform.
 */
export function binaryPath(): string;
