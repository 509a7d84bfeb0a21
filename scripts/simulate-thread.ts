import { registerHooks } from 'node:module';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { parentPort, workerData } from 'node:worker_threads';

import { useQuickIdentity } from '#tests/simulation/quick-identity/use.ts';
import { mutate, type Mutation } from '#tests/simulation/mutation.ts';
import { addEvents, type Tally, type Task } from '#tests/simulation/run-seeds.ts';

/** A worker thread of `npm run simulate`. It runs the seeds that it receives, with a mutation applied to the source if it was given one. */

const ROOT = path.dirname(import.meta.dirname);
// The cast is safe: `workerData` comes from tests/simulation/run-seeds.ts.
const mutation = workerData as Mutation | null;

if (mutation !== null) {
  const mutated = pathToFileURL(path.join(ROOT, mutation.file)).href;
  registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      if (url !== mutated) return loaded;
      const source = typeof loaded.source === 'string' ? loaded.source : new TextDecoder().decode(loaded.source);
      return { ...loaded, source: mutate(source, mutation) };
    },
  });
}

useQuickIdentity();

// Imported after the hooks are registered, so that the mutation applies.
const { ALL_WORLDS } = await import('#tests/simulation/worlds/worlds.ts');

async function run({ worlds, from, to, keep }: Task): Promise<Tally> {
  const tally: Tally = { plays: 0, steps: 0, virtualMs: 0, tookMs: 0, events: {}, told: [] };
  const began = performance.now();
  // A run creates thousands of expected refusals, so stack traces are captured only when tracing.
  Error.stackTraceLimit = keep > 0 ? 10 : 0;
  for (let seed = from; seed <= to; seed++) {
    for (const name of worlds) {
      const world = ALL_WORLDS[name];
      if (world === undefined) throw new Error(`there is no scenario '${name}'`);
      const { hash, steps, virtualMs, events, violations, recent } = await world(seed, { keep }).catch((cause: unknown) => {
        // An exception is not a violation: a mutation that only makes a scenario throw was not caught by any invariant.
        throw new Error(`seed ${seed} of the scenario '${name}' did not run to completion`, { cause });
      });
      addEvents(tally, events);
      tally.plays += 1;
      tally.steps += steps;
      tally.virtualMs += virtualMs;
      if (violations.length > 0 || keep > 0) tally.told.push({ world: name, seed, hash, violations, recent });
    }
  }
  tally.tookMs = performance.now() - began;
  return tally;
}

parentPort?.on('message', (task: Task) => {
  void run(task).then(
    (tally) => parentPort?.postMessage(tally),
    (error: unknown) => {
      // Throw outside of the promise, so that the error ends the thread and reaches the parent.
      setImmediate(() => {
        throw error;
      });
    },
  );
});
