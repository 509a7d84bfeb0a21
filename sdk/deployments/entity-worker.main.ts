import * as nodeModule from 'node:module';
import { pathToFileURL } from 'node:url';

import type { Batch } from '#contract/deployments/turns.ts';
import { realHost } from '#runtime/host.ts';

import { fetchThroughProxy } from '../workers/proxy-fetch.ts';
import { failToStart, flushOutput, nextInput, send } from '../workers/worker-channel.ts';
import { blockNetwork } from './block-network.ts';
import { crashEntityWith, entityContext } from './entity-context.ts';
import { EntityOutput } from './entity-output.ts';
import { trackPendingWork } from './pending-work.ts';
import { attributeStrayErrors } from './stray-errors.ts';
import { TurnRunner } from './turn-runner.ts';

/** The program of a deployment in the sandbox: it imports the user's module, and answers each shard with the report of its turns. */

const [, , moduleFile = ''] = process.argv;
const ACTORS = new URL('../actors.ts', import.meta.url).href;
const output = new EntityOutput([process.stdout, process.stderr]);

/** The module gets the runtime that was packed with this program, so its environment needs no CorpGrid. */
function provideActors(): void {
  if ('registerHooks' in nodeModule) {
    nodeModule.registerHooks({
      resolve: (name, context, next) => (name === 'corpgrid/actors' ? { url: ACTORS, shortCircuit: true } : next(name, context)),
    });
    return;
  }
  // The fallback for Node before 22.15.
  const hook = `export const resolve = (name, context, next) => next(name === 'corpgrid/actors' ? ${JSON.stringify(ACTORS)} : name, context)`;
  (nodeModule as { register(url: string): void }).register(`data:text/javascript,${encodeURIComponent(hook)}`);
}

function explainTypeScript(error: NodeJS.ErrnoException): never {
  if (error?.code !== 'ERR_UNKNOWN_FILE_EXTENSION' || !/"\.[cm]?ts"/.test(error.message)) throw error;
  throw new Error(
    `this machine's Node ${process.versions.node} cannot run TypeScript: deploy JavaScript, or use an environment with Node 26`,
  );
}

async function load(): Promise<TurnRunner> {
  provideActors();
  await fetchThroughProxy();
  const hasPendingWork = trackPendingWork();
  const module: unknown = await entityContext.run({}, () => import(pathToFileURL(moduleFile).href)).catch(explainTypeScript);
  return new TurnRunner(module as Record<string, unknown>, realHost(), {
    hasPendingWork,
    as: (name, run) => output.as(name, run),
    log: (text) => void process.stderr.write(`${text}\n`),
  });
}

const runner = await load().catch(failToStart);
let isTrial = false;
process.on('uncaughtException', (error) => {
  // A trial of a new version runs `start` but no handlers, so a promise that `start` leaves for them may reject unobserved.
  if (isTrial) return console.error('the trial ignores an error that nothing has awaited:', error);
  if (crashEntityWith(error)) return;
  output.release();
  console.error(error);
  process.exit(1);
});
attributeStrayErrors();
send({ type: 'ready' });

for (;;) {
  const batch = JSON.parse((await nextInput()).toString()) as Batch;
  output.release();
  if (batch.trial) {
    blockNetwork(() => runner.trial.blocked());
    isTrial = true;
  }
  const report = await runner.run(batch);
  output.hold();
  await flushOutput();
  send({ type: 'result' }, Buffer.from(JSON.stringify(report)));
}
