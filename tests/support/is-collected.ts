import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** Runs a full garbage collection, and returns whether it freed the target. */
export async function isCollected(held: WeakRef<object>): Promise<boolean> {
  // A WeakRef keeps its target alive until the end of the event-loop iteration in which it was created or read.
  await new Promise((resolve) => setImmediate(resolve));
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
  return held.deref() === undefined;
}
