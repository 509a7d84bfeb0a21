/** Calls a function that some versions of Node call experimental. Their warning would end up in a command's output or in a JSON log. */
export function withoutWarnings<T>(call: () => T): T {
  // oxlint-disable-next-line typescript/unbound-method -- it is only put back
  const { emitWarning } = process;
  process.emitWarning = () => {};
  try {
    return call();
  } finally {
    process.emitWarning = emitWarning;
  }
}
