/** A signal to process 0 reaches the whole process group, including the test runner. A test that lacks a pid must fail instead. */

// Files that share a worker run this again.
if (!Reflect.has(process, 'hasSignalGuard')) {
  const kill = process.kill.bind(process);
  const guarded: typeof process.kill = (pid, signal) => {
    if (pid === 0 && signal !== 0) throw new Error(`the test tried to send ${signal ?? 'SIGTERM'} to process 0`);
    return kill(pid, signal);
  };
  Object.assign(process, { kill: guarded, hasSignalGuard: true });
}
