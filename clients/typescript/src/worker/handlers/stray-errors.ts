// Gives an uncaught exception or unhandled rejection to the job whose code has caused it.
import { attemptStorage } from "../../context/attempt";

let workers = 0;

function onUncaught(error: unknown, origin: NodeJS.UncaughtExceptionOrigin): void {
  const attempt = attemptStorage.getStore();
  attempt?.listener.onStrayError(error);
  // Unlike an exception, a rejection has interrupted no other code, so the process can go on.
  if (attempt && origin === "unhandledRejection") process.once("uncaughtException", () => {});
}

/**
 * Returns the function that ends this. A monitor leaves all other errors to Node.js and the application.
 * @internal
 */
export function monitorStrayErrors(): () => void {
  if (workers++ === 0) process.on("uncaughtExceptionMonitor", onUncaught);
  return () => {
    if (--workers === 0) process.off("uncaughtExceptionMonitor", onUncaught);
  };
}
