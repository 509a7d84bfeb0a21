/** The flags of V8 that change while a command runs. */

const CHECK_MS = 500;
const MANY_BUFFER_BYTES = 24e6;
const LARGE_HEAP_BYTES = 200e6;

/**
 * Saves a client most full collections of a transfer; node-flags.js explains the flag. V8 refuses code that was cached with
 * other flags, so it is set only once there are many buffers, and its default is restored before the compile cache is saved.
 */
export function collectBuffersEarly(): void {
  if (!process.version.startsWith('v26.')) return;
  const timer = setInterval(() => {
    if (process.memoryUsage().arrayBuffers < MANY_BUFFER_BYTES) return;
    clearInterval(timer);
    const { setFlagsFromString } = process.getBuiltinModule('node:v8');
    setFlagsFromString('--no-concurrent-array-buffer-sweeping');
    process.prependOnceListener('exit', () => setFlagsFromString('--concurrent-array-buffer-sweeping'));
  }, CHECK_MS).unref();
}

/**
 * Lets a coordinator's large heap grow by a quarter between full collections. Heartbeats would otherwise add as much garbage as a fleet's
 * sessions take. A small heap may still double, because it would be collected too often under load.
 */
export function limitHeapGrowth(): void {
  const { getHeapSpaceStatistics, setFlagsFromString } = process.getBuiltinModule('node:v8');
  let wasLarge = false;
  setInterval(() => {
    const isLarge = getHeapSpaceStatistics().some((space) => space.space_name === 'old_space' && space.space_used_size > LARGE_HEAP_BYTES);
    if (isLarge !== wasLarge) setFlagsFromString(`--heap-growing-percent=${isLarge ? 25 : 100}`);
    wasLarge = isLarge;
  }, CHECK_MS).unref();
}
