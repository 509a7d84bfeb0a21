/** The types of what TypeScript uses of `install-lock.js`. */

/** Waits for the installation lock, and holds it until the returned function is called. */
export function takeLock(): () => void;
